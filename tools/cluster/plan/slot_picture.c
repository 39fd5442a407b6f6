#include "tools/cluster/plan/slot_picture.h"

#include <math.h>
#include <stdio.h>

#include "server/base/mem.h"
#include "server/base/utf8.h"
#include "tools/cluster/plan/figures.h"

#define ID_SHOWN 4 /* Characters of a node's id. */
#define HOTTEST_MAX 5

/* ---- colours: numbers of the 256 that terminals have ---- */

static const uint8_t shard_colors[] = {33, 208, 34, 160, 135, 130, 205, 102, 142, 37, 61, 222};
static const uint8_t heat_colors[] = {236, 17, 20, 56, 91, 126, 161, 202, 214, 226};
static const uint8_t trouble_color = 196;
static const uint8_t heat_trouble_color = 51; /* Red is a part of the scale. */

/* The same colour for a browser. */
static unsigned color_rgb(uint8_t color) {
    static const uint8_t levels[] = {0, 95, 135, 175, 215, 255};
    if (color >= 232) {
        unsigned gray = 8u + 10u * (color - 232u);
        return gray << 16 | gray << 8 | gray;
    }
    unsigned cube = color - 16u;
    return (unsigned)levels[cube / 36] << 16 | (unsigned)levels[cube / 6 % 6] << 8 |
           levels[cube % 6];
}

static uint8_t shard_color(size_t shard) {
    return shard_colors[shard % sizeof(shard_colors)];
}

/* ---- the picture ---- */

static void add_open(struct slot_picture *picture, const struct open_slots *open) {
    for (size_t i = 0; i < open->count; i++)
        slot_set_add(&picture->open, open->items[i].slot);
}

/* Everybody's claims, by the index of the node. */
static void collect_owners(struct slot_picture *picture) {
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
        picture->owners[slot] = PICTURE_NOBODY;
    for (size_t i = 0; i < picture->nodes->count; i++) {
        const struct cluster_node *node = picture->nodes->items[i];
        add_open(picture, &node->migrating);
        add_open(picture, &node->importing);
        for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
            if (!slot_set_has(&node->slots, slot)) continue;
            bool is_first = picture->owners[slot] == PICTURE_NOBODY;
            picture->owners[slot] = is_first ? (uint16_t)i : PICTURE_SEVERAL;
        }
    }
}

/* Turns indexes of nodes into those of shards, which are numbered as they come. */
static void number_shards(struct slot_picture *picture) {
    size_t count = picture->nodes->count;
    uint16_t *numbers = mem_alloc((count + 1) * sizeof(*numbers));
    picture->shards = mem_alloc((count + 1) * sizeof(*picture->shards));
    for (size_t i = 0; i < count; i++)
        numbers[i] = PICTURE_NOBODY;
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        uint16_t owner = picture->owners[slot];
        if (owner >= PICTURE_SEVERAL) continue;
        if (numbers[owner] == PICTURE_NOBODY) {
            numbers[owner] = (uint16_t)picture->shard_count;
            picture->shards[picture->shard_count++] = (struct picture_shard){
                .primary = picture->nodes->items[owner],
                .keys = UINT64_MAX,
            };
        }
        picture->owners[slot] = numbers[owner];
    }
    mem_free(numbers);
}

void slot_picture_init(struct slot_picture *picture, const struct node_list *nodes) {
    *picture = (struct slot_picture){.nodes = nodes};
    collect_owners(picture);
    number_shards(picture);
}

void slot_picture_deinit(struct slot_picture *picture) {
    mem_free(picture->shards);
    picture->shards = NULL;
    picture->shard_count = 0;
}

/* ---- cells ---- */

struct cell {
    char letter;
    uint8_t color;
};

/* The character for a problem of the slot; 0: there is none. */
static char slot_trouble(const struct slot_picture *picture, unsigned slot) {
    if (picture->owners[slot] == PICTURE_SEVERAL) return '*';
    if (slot_set_has(&picture->open, slot)) return '!';
    return picture->owners[slot] == PICTURE_NOBODY ? '.' : 0;
}

/* The worst of all slots of a cell, by the order of the characters above. */
static char cell_trouble(const struct slot_picture *picture, unsigned first, unsigned end) {
    static const char by_weight[] = {'*', '!', '.'};
    for (size_t i = 0; i < sizeof(by_weight); i++) {
        for (unsigned slot = first; slot < end; slot++) {
            if (slot_trouble(picture, slot) == by_weight[i]) return by_weight[i];
        }
    }
    return 0;
}

/* The shard with most slots of a cell, the first of several. Shards lie in runs mostly, so counting
 * each slot's shard costs little. */
static uint16_t cell_owner(const struct slot_picture *picture, unsigned first, unsigned end) {
    uint16_t best = picture->owners[first];
    unsigned best_count = 0;
    for (unsigned slot = first; slot < end; slot++) {
        if (slot > first && picture->owners[slot] == picture->owners[slot - 1]) continue;
        unsigned count = 0;
        for (unsigned other = first; other < end; other++)
            count += picture->owners[other] == picture->owners[slot];
        if (count <= best_count) continue;
        best = picture->owners[slot];
        best_count = count;
    }
    return best;
}

static bool is_shared(const struct slot_picture *picture, unsigned first, unsigned end) {
    for (unsigned slot = first; slot < end; slot++) {
        if (picture->owners[slot] != picture->owners[first]) return true;
    }
    return false;
}

static uint64_t weight_of(const struct slot_picture *picture, unsigned first, unsigned end) {
    uint64_t sum = 0;
    for (unsigned slot = first; slot < end; slot++)
        sum += picture->weights[slot];
    return sum;
}

/* Level 1 begins at `least` and level 9 at `most`, with the same factor from each to the next. */
struct heat_scale {
    uint64_t least;
    uint64_t most;
};

static unsigned heat_level(uint64_t weight, struct heat_scale scale) {
    if (weight == 0) return 0;
    if (weight >= scale.most) return 9;
    if (weight <= scale.least) return 1;
    double least = (double)scale.least;
    return 1 + (unsigned)(8 * log2((double)weight / least) / log2((double)scale.most / least));
}

static struct cell look_at(const struct slot_picture *picture, unsigned first, unsigned end,
                           struct heat_scale scale) {
    char trouble = cell_trouble(picture, first, end);
    if (trouble != 0)
        return (struct cell){trouble,
                             picture->weights == NULL ? trouble_color : heat_trouble_color};
    if (picture->weights != NULL) {
        unsigned level = heat_level(weight_of(picture, first, end), scale);
        return (struct cell){(char)('0' + level), heat_colors[level]};
    }
    uint16_t owner = cell_owner(picture, first, end);
    char base = is_shared(picture, first, end) ? 'a' : 'A';
    return (struct cell){(char)(base + owner % 26), shard_color(owner)};
}

static char shard_letter(size_t shard) {
    return (char)('A' + shard % 26);
}

/* The slots with the highest weights above 0, in falling order. Returns their number. */
static size_t find_hottest(const uint64_t *weights, unsigned out[HOTTEST_MAX]) {
    size_t count = 0;
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (weights[slot] <= (count < HOTTEST_MAX ? 0 : weights[out[count - 1]])) continue;
        if (count < HOTTEST_MAX) count++;
        size_t at = count - 1;
        for (; at > 0 && weights[out[at - 1]] < weights[slot]; at--)
            out[at] = out[at - 1];
        out[at] = slot;
    }
    return count;
}

static void append_hottest(const struct slot_picture *picture, struct buffer *out) {
    unsigned slots[HOTTEST_MAX];
    size_t count = find_hottest(picture->weights, slots);
    buffer_append_text(out, count > 0 ? "Hottest slots:" : "Hottest slots: none");
    for (size_t i = 0; i < count; i++) {
        uint16_t owner = picture->owners[slots[i]];
        buffer_append_format(out, "%s %u (%c, ", i > 0 ? "," : "", slots[i],
                             owner < picture->shard_count ? shard_letter(owner) : '?');
        figures_append_count(picture->weights[slots[i]], out);
        buffer_append_u8(out, ')');
    }
}

/* The letters of the shards that have slots from `first` to `end`; at most a few. */
static void append_letters(const struct slot_picture *picture, unsigned first, unsigned end,
                           struct buffer *out) {
    enum { LETTERS_MAX = 4 };
    uint16_t shown[LETTERS_MAX];
    unsigned count = 0;
    for (unsigned slot = first; slot < end; slot++) {
        uint16_t owner = picture->owners[slot];
        bool is_new = owner < picture->shard_count;
        for (unsigned i = 0; i < count; i++)
            is_new &= shown[i] != owner;
        if (!is_new) continue;
        if (count == LETTERS_MAX) {
            buffer_append_text(out, " +");
            return;
        }
        shown[count++] = owner;
        buffer_append_format(out, " %c", shard_letter(owner));
    }
}

/* ---- for a terminal ---- */

static unsigned min(unsigned a, unsigned b) {
    return a < b ? a : b;
}

static struct heat_scale find_scale(const struct slot_picture *picture, unsigned per_cell) {
    struct heat_scale scale = {.least = UINT64_MAX, .most = 1};
    for (unsigned slot = 0; slot < CLUSTER_SLOTS && picture->weights != NULL; slot += per_cell) {
        uint64_t weight = weight_of(picture, slot, min(slot + per_cell, CLUSTER_SLOTS));
        if (weight > scale.most) scale.most = weight;
        if (weight > 0 && weight < scale.least) scale.least = weight;
    }
    // The factor is at least 2 where the weights allow it, so that an even load looks even.
    uint64_t bound = (scale.most + 255) / 256;
    if (scale.least > bound) scale.least = bound;
    return scale;
}

static void append_cell(struct cell cell, bool has_color, int *background, struct buffer *out) {
    if (has_color && *background != cell.color) {
        buffer_append_format(out, "\033[38;5;%dm\033[48;5;%dm",
                             cell.color == 226 || cell.color == heat_trouble_color ? 16 : 231,
                             cell.color);
        *background = cell.color;
    }
    buffer_append_u8(out, (uint8_t)cell.letter);
}

static void append_shard(const struct slot_picture *picture, size_t index, bool has_color,
                         struct buffer *out) {
    const struct picture_shard *shard = &picture->shards[index];
    size_t slots = slot_set_count(&shard->primary->slots);
    char letter = shard_letter(index);
    if (has_color) {
        buffer_append_format(out, "\033[38;5;231m\033[48;5;%dm%c\033[0m", shard_color(index),
                             letter);
    } else {
        buffer_append_u8(out, (uint8_t)letter);
    }
    buffer_append_format(out, " %s:%d %.*s  %zu slots (%.1f%%)", shard->primary->host,
                         shard->primary->port, ID_SHOWN, shard->primary->id, slots,
                         (double)slots * 100 / CLUSTER_SLOTS);
    if (shard->keys != UINT64_MAX) {
        buffer_append_text(out, "  ");
        figures_append_count(shard->keys, out);
        buffer_append_text(out, " keys");
    }
    for (size_t i = 0; i < picture->nodes->count; i++) {
        const struct cluster_node *node = picture->nodes->items[i];
        if (!node->is_replica || strcmp(node->primary_id, shard->primary->id) != 0) continue;
        buffer_append_format(out, "  + %s:%d", node->host, node->port);
    }
    buffer_append_u8(out, '\n');
}

void slot_picture_draw(const struct slot_picture *picture, const struct picture_size *size,
                       struct buffer *out) {
    unsigned cell_count = size->columns * size->rows;
    unsigned per_cell = (CLUSTER_SLOTS + cell_count - 1) / cell_count;
    struct heat_scale scale = find_scale(picture, per_cell);
    for (unsigned row = 0; row < CLUSTER_SLOTS; row += per_cell * size->columns) {
        int background = -1;
        buffer_append_format(out, "%6u ", row);
        for (unsigned column = 0; column < size->columns; column++) {
            unsigned first = row + column * per_cell;
            if (first >= CLUSTER_SLOTS) break;
            unsigned end = min(first + per_cell, CLUSTER_SLOTS);
            append_cell(look_at(picture, first, end, scale), size->has_color, &background, out);
        }
        if (size->has_color) buffer_append_text(out, "\033[0m");
        if (picture->weights != NULL)
            append_letters(picture, row, min(row + per_cell * size->columns, CLUSTER_SLOTS), out);
        buffer_append_u8(out, '\n');
    }
    buffer_append_u8(out, '\n');
    for (size_t i = 0; i < picture->shard_count; i++)
        append_shard(picture, i, size->has_color, out);
    if (picture->weights == NULL) return;
    append_hottest(picture, out);
    buffer_append_format(out,
                         "\nThe scale is logarithmic. A cell has %u slots. 0: no %s, 9: %llu.\n",
                         per_cell, picture->unit, (unsigned long long)scale.most);
}

/* ---- for a browser ---- */

enum {
    SVG_COLUMNS = 128, /* Slots in a row. */
    SVG_CELL = 6,      /* Pixels of a slot, both ways. */
    SVG_MARGIN = 44,   /* Left of the rows, for their numbers. */
    SVG_TOP = 40,      /* Above the rows, for the title. */
    SVG_RIGHT = 60,    /* Right of the rows, for the letters of their shards. */
    SVG_GAP = 14,
    SVG_SWATCH = SVG_COLUMNS * SVG_CELL / 10, /* Width of a step of the scale. */
    SVG_BAND = 8,                             /* Rows between two labels. */
    SVG_LINE = 18,                            /* Of the legend. */
};

static void append_xml(const char *text, struct buffer *out) {
    struct buffer printable = {0};
    utf8_append_printable(&printable, bytes_of_text(text));
    for (size_t i = 0; i < printable.len; i++) {
        if (strchr("<>&\"'", printable.data[i]) != NULL) {
            buffer_append_format(out, "&#%d;", printable.data[i]);
        } else {
            buffer_append_u8(out, printable.data[i]);
        }
    }
    buffer_deinit(&printable);
}

static void append_owner_name(const struct slot_picture *picture, unsigned slot,
                              struct buffer *out) {
    uint16_t owner = picture->owners[slot];
    if (owner == PICTURE_NOBODY) {
        buffer_append_text(out, "nobody");
    } else if (owner == PICTURE_SEVERAL) {
        buffer_append_text(out, "several nodes");
    } else {
        append_xml(picture->shards[owner].primary->host, out);
        buffer_append_format(out, ":%d", picture->shards[owner].primary->port);
    }
}

/* A run of slots that look the same, within a row. */
static void append_run(const struct slot_picture *picture, unsigned first, unsigned end,
                       unsigned rgb, struct buffer *out) {
    buffer_append_format(out,
                         "<rect x=\"%u\" y=\"%u\" width=\"%u\" height=\"%d\" fill=\"#%06x\">"
                         "<title>%u-%u: ",
                         SVG_MARGIN + first % SVG_COLUMNS * SVG_CELL,
                         SVG_TOP + first / SVG_COLUMNS * SVG_CELL, (end - first) * SVG_CELL,
                         SVG_CELL, rgb, first, end - 1);
    append_owner_name(picture, first, out);
    if (slot_set_has(&picture->open, first)) buffer_append_text(out, ", open");
    if (picture->weights != NULL) {
        buffer_append_format(out, ", %llu %s", (unsigned long long)weight_of(picture, first, end),
                             picture->unit);
    }
    buffer_append_text(out, "</title></rect>\n");
}

/* Two slots that look the same may still have different owners when the picture shows weights. */
static bool is_same_run(const struct slot_picture *picture, unsigned slot, unsigned rgb,
                        unsigned next, struct heat_scale scale) {
    return next % SVG_COLUMNS != 0 && picture->owners[next] == picture->owners[slot] &&
           slot_set_has(&picture->open, next) == slot_set_has(&picture->open, slot) &&
           color_rgb(look_at(picture, next, next + 1, scale).color) == rgb;
}

static void append_rows(const struct slot_picture *picture, struct buffer *out) {
    struct heat_scale scale = find_scale(picture, 1);
    for (unsigned first = 0; first < CLUSTER_SLOTS;) {
        unsigned rgb = color_rgb(look_at(picture, first, first + 1, scale).color);
        unsigned end = first + 1;
        while (end < CLUSTER_SLOTS && is_same_run(picture, first, rgb, end, scale))
            end++;
        append_run(picture, first, end, rgb, out);
        first = end;
    }
    for (unsigned row = 0; row < CLUSTER_SLOTS / SVG_COLUMNS; row += SVG_BAND) {
        unsigned y = SVG_TOP + row * SVG_CELL;
        buffer_append_format(out, "<text x=\"%d\" y=\"%u\" text-anchor=\"end\">%u</text>\n",
                             SVG_MARGIN - 4, y + 9, row * SVG_COLUMNS);
        buffer_append_format(out, "<text x=\"%d\" y=\"%u\" font-weight=\"bold\">",
                             SVG_MARGIN + SVG_COLUMNS * SVG_CELL + 6,
                             y + SVG_BAND * SVG_CELL / 2 + 4);
        append_letters(picture, row * SVG_COLUMNS, (row + SVG_BAND) * SVG_COLUMNS, out);
        buffer_append_text(out, "</text>\n");
    }
}

/* A line wherever neighbouring slots have different owners. */
static void append_borders(const struct slot_picture *picture, struct buffer *out) {
    buffer_append_text(out, "<path fill=\"none\" stroke=\"#fff\" stroke-width=\"2\" "
                            "stroke-linecap=\"square\" d=\"M0 0");
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        unsigned x = SVG_MARGIN + slot % SVG_COLUMNS * SVG_CELL;
        unsigned y = SVG_TOP + slot / SVG_COLUMNS * SVG_CELL;
        if (slot % SVG_COLUMNS > 0 && picture->owners[slot] != picture->owners[slot - 1])
            buffer_append_format(out, "M%u %uv%d", x, y, SVG_CELL);
        if (slot >= SVG_COLUMNS && picture->owners[slot] != picture->owners[slot - SVG_COLUMNS])
            buffer_append_format(out, "M%u %uh%d", x, y, SVG_CELL);
    }
    buffer_append_text(out, "\"/>\n");
}

static void append_swatch(unsigned x, unsigned y, unsigned width, uint8_t color,
                          struct buffer *out) {
    buffer_append_format(out,
                         "<rect x=\"%u\" y=\"%u\" width=\"%u\" height=\"12\" fill=\"#%06x\"/>\n", x,
                         y, width, color_rgb(color));
}

/* The lowest weight that has at least this level; most + 1 if there is none. */
static uint64_t level_start(unsigned level, struct heat_scale scale) {
    uint64_t low = 0;
    uint64_t high = scale.most + 1;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (heat_level(middle, scale) >= level) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}

/* The colours that a slot can have, each with its range. Takes two lines. */
static void append_scale(const struct slot_picture *picture, unsigned y, struct buffer *out) {
    struct heat_scale scale = find_scale(picture, 1);
    unsigned x = SVG_MARGIN;
    for (unsigned level = 0; level < sizeof(heat_colors); level++) {
        uint64_t from = level_start(level, scale);
        uint64_t end = level_start(level + 1, scale);
        if (from == end) continue;
        append_swatch(x, y, SVG_SWATCH, heat_colors[level], out);
        buffer_append_format(out, "<text x=\"%u\" y=\"%u\" text-anchor=\"middle\">",
                             x + SVG_SWATCH / 2, y + 24);
        figures_append_count(from, out);
        if (end - from > 1) {
            buffer_append_text(out, "-");
            figures_append_count(end - 1, out);
        }
        buffer_append_text(out, "</text>\n");
        x += SVG_SWATCH;
    }
}

static void append_shard_line(const struct slot_picture *picture, size_t index, unsigned y,
                              struct buffer *out) {
    const struct cluster_node *primary = picture->shards[index].primary;
    if (picture->weights == NULL) append_swatch(SVG_MARGIN, y, 12, shard_color(index), out);
    buffer_append_format(
        out, "<text x=\"%d\" y=\"%u\">%c: ", SVG_MARGIN + (picture->weights == NULL ? 18 : 0),
        y + 10, shard_letter(index));
    append_xml(primary->host, out);
    buffer_append_format(out, ":%d, %zu slots", primary->port, slot_set_count(&primary->slots));
    if (picture->weights != NULL) {
        uint64_t sum = 0;
        for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
            sum += picture->owners[slot] == index ? picture->weights[slot] : 0;
        buffer_append_text(out, ", ");
        figures_append_count(sum, out);
        buffer_append_format(out, " %s", picture->unit);
    }
    buffer_append_text(out, "</text>\n");
}

/* Returns where it ends. */
static unsigned append_legend(const struct slot_picture *picture, unsigned y, struct buffer *out) {
    if (picture->weights != NULL) {
        buffer_append_format(out, "<text x=\"%d\" y=\"%u\">", SVG_MARGIN, y + 10);
        append_hottest(picture, out);
        buffer_append_text(out, ". The scale is logarithmic.</text>\n");
        append_scale(picture, y + SVG_LINE, out);
        y += 3 * SVG_LINE;
    }
    for (size_t i = 0; i < picture->shard_count; i++, y += SVG_LINE)
        append_shard_line(picture, i, y, out);
    if (cell_trouble(picture, 0, CLUSTER_SLOTS) == 0) return y;
    append_swatch(SVG_MARGIN, y, 12,
                  look_at(picture, 0, CLUSTER_SLOTS, find_scale(picture, 1)).color, out);
    buffer_append_format(out,
                         "<text x=\"%d\" y=\"%u\">open, without an owner, or with several</text>\n",
                         SVG_MARGIN + 18, y + 10);
    return y + SVG_LINE;
}

void slot_picture_write_svg(const struct slot_picture *picture, struct buffer *out) {
    struct buffer body = {0};
    buffer_append_format(
        &body,
        "<text x=\"%d\" y=\"18\" font-size=\"15\" font-weight=\"bold\">Slots by %s</text>\n"
        "<text x=\"%d\" y=\"33\">A square is a slot, %d to a row. White lines divide the "
        "shards.</text>\n",
        SVG_MARGIN, picture->weights == NULL ? "shard" : picture->unit, SVG_MARGIN, SVG_COLUMNS);
    append_rows(picture, &body);
    append_borders(picture, &body);
    unsigned width = SVG_MARGIN + SVG_COLUMNS * SVG_CELL + SVG_RIGHT;
    unsigned height =
        append_legend(picture, SVG_TOP + CLUSTER_SLOTS / SVG_COLUMNS * SVG_CELL + SVG_GAP, &body) +
        SVG_GAP;
    buffer_append_format(out,
                         "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"%u\" height=\"%u\" "
                         "viewBox=\"0 0 %u %u\" font-family=\"sans-serif\" font-size=\"10\">\n"
                         "<rect width=\"100%%\" height=\"100%%\" fill=\"#fff\"/>\n",
                         width, height, width, height);
    buffer_append_bytes(out, buffer_view(&body));
    buffer_append_text(out, "</svg>\n");
    buffer_deinit(&body);
}

/* ---- for programs ---- */

static void write_shard(const struct slot_picture *picture, const struct picture_shard *shard,
                        struct json *json) {
    json_object(json, NULL);
    json_text(json, "id", bytes_of_text(shard->primary->id));
    json_text(json, "host", bytes_of_text(shard->primary->host));
    json_number(json, "port", shard->primary->port);
    slot_set_write_json(&shard->primary->slots, "slots", json);
    json_number(json, "slots_count", (int64_t)slot_set_count(&shard->primary->slots));
    if (shard->keys != UINT64_MAX) json_number(json, "keys", (int64_t)shard->keys);
    json_array(json, "replicas");
    for (size_t i = 0; i < picture->nodes->count; i++) {
        const struct cluster_node *node = picture->nodes->items[i];
        if (!node->is_replica || strcmp(node->primary_id, shard->primary->id) != 0) continue;
        json_text(json, NULL, bytes_of_text(node->id));
    }
    json_end(json);
    json_end(json);
}

static void write_owned_by(const struct slot_picture *picture, uint16_t owner, const char *name,
                           struct json *json) {
    struct slot_set slots = {0};
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (picture->owners[slot] == owner) slot_set_add(&slots, slot);
    }
    slot_set_write_json(&slots, name, json);
}

void slot_picture_write_json(const struct slot_picture *picture, struct json *json) {
    json_array(json, "shards");
    for (size_t i = 0; i < picture->shard_count; i++)
        write_shard(picture, &picture->shards[i], json);
    json_end(json);
    write_owned_by(picture, PICTURE_NOBODY, "uncovered", json);
    slot_set_write_json(&picture->open, "open", json);
    write_owned_by(picture, PICTURE_SEVERAL, "several", json);
    if (picture->weights == NULL) return;
    json_text(json, "measure", bytes_of_text(picture->measure));
    json_text(json, "unit", bytes_of_text(picture->unit));
    unsigned hottest[HOTTEST_MAX];
    size_t count = find_hottest(picture->weights, hottest);
    json_array(json, "hottest");
    for (size_t i = 0; i < count; i++)
        json_number(json, NULL, hottest[i]);
    json_end(json);
    json_array(json, "weights");
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
        json_number(json, NULL, (int64_t)picture->weights[slot]);
    json_end(json);
}
