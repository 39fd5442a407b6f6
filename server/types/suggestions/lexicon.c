#include "server/types/suggestions/lexicon.h"

#include <utf8proc.h>

#include "server/base/check.h"
#include "server/base/mem.h"

struct lexicon *lexicon_create(void) {
    struct lexicon *lexicon = mem_alloc(sizeof(*lexicon));
    *lexicon = (struct lexicon){.tree = leaf_tree_create_measured(false)};
    return lexicon;
}

static void free_leaf(void *arg) {
    struct lexicon_leaf *leaf = arg;
    for (uint32_t i = 0; i < leaf->count; i++)
        mem_free(leaf->items[i]);
    mem_free(leaf);
}

void lexicon_destroy(struct lexicon *lexicon) {
    leaf_tree_destroy(lexicon->tree, free_leaf);
    mem_free(lexicon);
}

size_t lexicon_memory_used(const struct lexicon *lexicon) {
    return mem_usable_size(lexicon) + leaf_tree_memory_used(lexicon->tree) + lexicon->item_bytes;
}

struct bytes lexicon_lower(struct bytes text, uint8_t out[static SUGGESTION_LOWER_MAX]) {
    size_t out_len = 0;
    ASSERT(text.len <= SUGGESTION_TEXT_MAX);
    while (text.len > 0) {
        utf8proc_int32_t code;
        utf8proc_ssize_t len = utf8proc_iterate(text.data, (utf8proc_ssize_t)text.len, &code);
        if (len > 0)
            out_len += (size_t)utf8proc_encode_char(utf8proc_tolower(code), out + out_len);
        else
            out[out_len++] = text.data[0];
        text = bytes_from(text, len > 0 ? (size_t)len : 1);
    }
    return bytes_of(out, out_len);
}

/* -- finding -- */

const struct suggestion *lexicon_at(const struct lexicon *lexicon, uint64_t rank) {
    struct leaf_place place;
    uint64_t offset;
    bool is_there = leaf_tree_at(lexicon->tree, rank, &place, &offset);
    ASSERT(is_there);
    return ((const struct lexicon_leaf *)leaf_place_leaf(&place))->items[offset];
}

uint64_t lexicon_seek(const struct lexicon *lexicon, uint64_t low,
                      bool (*is_before)(const struct suggestion *item, const void *arg),
                      const void *arg) {
    for (uint64_t high = lexicon_count(lexicon); low < high;) {
        uint64_t middle = low + (high - low) / 2;
        if (is_before(lexicon_at(lexicon, middle), arg))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Where a text is, or belongs. */
struct position {
    struct bytes text;
    struct bytes lower;
    uint8_t lower_bytes[SUGGESTION_LOWER_MAX];
    struct leaf_place place;
    struct lexicon_leaf *leaf; /* NULL: the lexicon is empty. */
    uint32_t index;
};

static bool is_before_position(const struct suggestion *item, const void *arg) {
    const struct position *position = arg;
    int order = bytes_compare(suggestion_lower(item), position->lower);
    return (order != 0 ? order : bytes_compare(suggestion_text(item), position->text)) < 0;
}

/* False: the text is missing. */
static bool locate(const struct lexicon *lexicon, struct bytes text, struct position *out) {
    uint64_t offset;
    out->text = text;
    out->lower = lexicon_lower(text, out->lower_bytes);
    if (!leaf_tree_at(lexicon->tree, lexicon_seek(lexicon, 0, is_before_position, out), &out->place,
                      &offset)) {
        out->leaf =
            leaf_tree_last(lexicon->tree, &out->place) ? leaf_place_leaf(&out->place) : NULL;
        out->index = out->leaf != NULL ? out->leaf->count : 0;
        return false;
    }
    out->leaf = leaf_place_leaf(&out->place);
    out->index = (uint32_t)offset;
    return bytes_equal(suggestion_text(out->leaf->items[offset]), text);
}

const struct suggestion *lexicon_find(const struct lexicon *lexicon, struct bytes text) {
    struct position position;
    return locate(lexicon, text, &position) ? position.leaf->items[position.index] : NULL;
}

/* -- changing -- */

static struct suggestion *create_item(struct lexicon *lexicon, const struct position *position,
                                      float score, struct bytes payload) {
    struct bytes text =
        bytes_equal(position->text, position->lower) ? BYTES_LITERAL("") : position->text;
    struct suggestion *item =
        mem_alloc(sizeof(*item) + position->lower.len + text.len + payload.len);
    *item = (struct suggestion){score, (uint32_t)payload.len, (uint16_t)position->lower.len,
                                (uint16_t)text.len};
    bytes_put(bytes_put(bytes_put(item->bytes, position->lower), text), payload);
    lexicon->item_bytes += mem_usable_size(item);
    return item;
}

static void destroy_item(struct lexicon *lexicon, struct suggestion *item) {
    lexicon->item_bytes -= mem_usable_size(item);
    mem_free(item);
}

static void find_best(struct lexicon_leaf *leaf) {
    leaf->best = 0;
    for (uint32_t i = 0; i < leaf->count; i++)
        if (leaf->items[i]->score > leaf->best) leaf->best = leaf->items[i]->score;
}

static void move_items(struct suggestion **to, struct suggestion *const *from, size_t count) {
    memmove(to, from, count * sizeof(void *));
}

static void add_leaf(struct lexicon *lexicon, struct leaf_place *place,
                     struct suggestion *const *items, uint32_t count) {
    struct lexicon_leaf *leaf = mem_alloc(sizeof(*leaf));
    leaf->count = count;
    move_items(leaf->items, items, count);
    find_best(leaf);
    leaf_tree_insert_after(lexicon->tree, place, leaf, count, (struct leaf_key){0});
}

/* A leaf is split as soon as it is full. A file is sorted, so growth at the end leaves full leaves behind. */
static void insert(struct lexicon *lexicon, struct position *position, struct suggestion *item) {
    struct lexicon_leaf *leaf = position->leaf;
    uint32_t index = position->index;
    move_items(&leaf->items[index + 1], &leaf->items[index], leaf->count++ - index);
    leaf->items[index] = item;
    bool is_full = leaf->count == LEXICON_LEAF_MAX;
    if (is_full) {
        leaf->count = index == LEXICON_LEAF_MAX - 1 ? index : LEXICON_LEAF_MAX / 2;
        find_best(leaf);
    }
    leaf_tree_set_count(lexicon->tree, &position->place, leaf->count);
    if (is_full)
        add_leaf(lexicon, &position->place, &leaf->items[leaf->count],
                 LEXICON_LEAF_MAX - leaf->count);
}

void lexicon_put(struct lexicon *lexicon, struct bytes text, float score, struct bytes payload) {
    struct position position;
    bool is_there = locate(lexicon, text, &position);
    struct suggestion *item = create_item(lexicon, &position, score, payload);
    if (position.leaf == NULL) return add_leaf(lexicon, &position.place, &item, 1);
    leaf_place_before_change(&position.place);
    if (score > position.leaf->best) position.leaf->best = score;
    if (!is_there) return insert(lexicon, &position, item);
    destroy_item(lexicon, position.leaf->items[position.index]);
    position.leaf->items[position.index] = item;
}

bool lexicon_remove(struct lexicon *lexicon, struct bytes text) {
    struct position position;
    if (!locate(lexicon, text, &position)) return false;
    struct lexicon_leaf *leaf = position.leaf;
    leaf_place_before_change(&position.place);
    destroy_item(lexicon, leaf->items[position.index]);
    move_items(&leaf->items[position.index], &leaf->items[position.index + 1],
               --leaf->count - position.index);
    if (leaf->count > 0) {
        find_best(leaf);
        leaf_tree_set_count(lexicon->tree, &position.place, leaf->count);
    } else {
        leaf_tree_remove(lexicon->tree, &position.place);
        mem_free(leaf);
    }
    return true;
}

static uint32_t compact_leaf(void *mover, struct leaf_place *place, uint32_t first) {
    leaf_place_before_change(place);
    struct lexicon_leaf *leaf = mem_mover_compact(mover, leaf_place_leaf(place));
    leaf_tree_set_leaf(place, leaf);
    for (uint32_t i = first; i < leaf->count; i++)
        leaf->items[i] = mem_mover_compact(mover, leaf->items[i]);
    return leaf->count;
}

bool lexicon_compact(struct lexicon *lexicon, uint64_t *inout_rank, struct mem_mover *mover) {
    lexicon->tree = leaf_tree_compact(lexicon->tree, mover);
    return leaf_tree_compact_leaves(lexicon->tree, inout_rank, mover,
                                    &(struct leaf_compactor){compact_leaf, mover});
}
