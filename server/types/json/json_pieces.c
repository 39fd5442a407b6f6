#include "server/types/json/json_pieces.h"

#include "server/types/json/json_print.h"

/* Each command repeats its path, so a value with a longer one is written whole. */
enum { REPEATED_PATH_MAX = 4096 };

struct walk {
    uint64_t from;
    uint64_t to;
    struct json_buffer *text;
    struct rdb_writer *writer;       /* Takes the text during a long name; or NULL. */
    struct command_writer *commands; /* NULL: the output is `text`. */
    struct json_buffer path;         /* Of the value that is being visited; only for commands. */
    size_t appending_len;            /* That of the path of the open JSON.ARRAPPEND, or 0. */
};

static bool is_wanted(const struct walk *walk, uint64_t offset) {
    return offset >= walk->from && offset < walk->to;
}

static struct bytes empty_text(const struct json *value) {
    enum json_kind kind = json_kind(value);
    return bytes_of(kind == JSON_STRING ? "\"\"" : kind == JSON_ARRAY ? "[]" : "{}", 2);
}

static void begin_command(struct walk *walk, const char *name, size_t path_len) {
    command_writer_begin(walk->commands, name);
    command_writer_add(walk->commands, bytes_of(walk->path.data, path_len));
    walk->appending_len = 0;
}

static void add_text_argument(struct walk *walk) {
    command_writer_add(walk->commands, json_buffer_view(walk->text));
    walk->text->len = 0;
}

static void write_string_leaf(struct walk *walk, struct bytes bytes) {
    if (walk->commands != NULL) json_buffer_append_u8(walk->text, '"');
    json_print_escaped(walk->text, bytes);
    if (walk->commands == NULL) return;
    json_buffer_append_u8(walk->text, '"');
    begin_command(walk, "JSON.STRAPPEND", walk->path.len);
    add_text_argument(walk);
}

/* A name is one piece however long it is, and its copy might not fit into memory. */
static void write_name(struct walk *walk, struct bytes name) {
    enum { STEP_BYTES = 64 << 10 };
    json_buffer_append_u8(walk->text, '"');
    for (; walk->writer != NULL && name.len > STEP_BYTES; name = bytes_from(name, STEP_BYTES)) {
        json_print_escaped(walk->text, bytes_of(name.data, STEP_BYTES));
        rdb_write_raw(walk->writer, json_buffer_view(walk->text));
        walk->text->len = 0;
    }
    json_print_escaped(walk->text, name);
    json_buffer_append(walk->text, BYTES_LITERAL("\":"));
}

/* Writes the entry, or only its beginning. */
static void write_entry(struct walk *walk, struct json_entry entry, size_t parent_len,
                        bool is_whole) {
    if (walk->commands == NULL) {
        if (entry.position > 0) json_buffer_append_u8(walk->text, ',');
        if (entry.name.data != NULL) write_name(walk, entry.name);
    } else if (entry.name.data != NULL || parent_len == 0) {
        begin_command(walk, "JSON.SET", walk->path.len);
    } else if (walk->appending_len != parent_len) {
        begin_command(walk, "JSON.ARRAPPEND", parent_len);
        walk->appending_len = parent_len;
    }
    if (is_whole) {
        json_print(walk->text, entry.value, NULL, 0);
    } else {
        json_buffer_append(walk->text,
                           bytes_of(empty_text(entry.value).data, walk->commands == NULL ? 1 : 2));
    }
    if (walk->commands != NULL) add_text_argument(walk);
}

static void visit_node(struct walk *walk, const struct json_node *node, uint64_t offset,
                       uint32_t position);

/* A packed value takes no offsets, which saves measuring it: only the order of the pieces matters.
 * Returns the offset after the entry. */
static uint64_t visit_entry(struct walk *walk, struct json_entry entry, uint64_t offset) {
    const struct json_node *tree = json_tree(entry.value);
    uint64_t end = tree == NULL ? offset : offset + tree->text_len;
    if (end < walk->from || offset >= walk->to) return end;
    size_t parent_len = walk->path.len;
    bool is_whole = tree == NULL || (offset >= walk->from && end < walk->to) ||
                    (walk->commands != NULL && parent_len + entry.name.len > REPEATED_PATH_MAX);
    if (is_whole && offset < walk->from) return end;
    if (walk->commands != NULL &&
        !command_writer_admit(walk->commands, 2 * entry.name.len + (is_whole ? end - offset : 0)))
        return end;
    if (walk->commands != NULL && parent_len == 0) json_buffer_append_u8(&walk->path, '$');
    if (walk->commands != NULL && parent_len > 0) json_print_step(&walk->path, entry);
    if (offset >= walk->from) write_entry(walk, entry, parent_len, is_whole);
    if (!is_whole) {
        visit_node(walk, tree, offset, 0);
        if (walk->commands == NULL && end < walk->to)
            json_buffer_append(walk->text, bytes_from(empty_text(entry.value), 1));
    }
    walk->path.len = parent_len;
    return end;
}

static void visit_node(struct walk *walk, const struct json_node *node, uint64_t offset,
                       uint32_t position) {
    if (node->height > 0) {
        for (size_t i = 0; i < json_child_count(node) && offset < walk->to; i++) {
            const struct json_node *child = json_children(node)[i].node;
            if (offset + child->text_len > walk->from) visit_node(walk, child, offset, position);
            offset += child->text_len;
            position += child->count;
        }
    } else if (node->kind != JSON_STRING) {
        struct json_cursor cursor = json_cursor_over(node->kind, bytes_of(node->data, node->len));
        cursor.position = position;
        for (struct json_entry entry; json_next(&cursor, &entry);)
            offset = visit_entry(walk, entry, offset);
    } else if (is_wanted(walk, offset)) {
        write_string_leaf(walk, bytes_of(node->data, node->len));
    }
}

void json_pieces_print(const struct json *root, uint64_t from, uint64_t to,
                       struct json_buffer *out) {
    struct walk walk = {.from = from, .to = to, .text = out};
    visit_entry(&walk, (struct json_entry){.value = root}, 0);
}

void json_pieces_save(const struct json *root, uint64_t from, uint64_t to, struct rdb_writer *out) {
    struct json_buffer text;
    struct walk walk = {.from = from, .to = to, .text = &text, .writer = out};
    json_buffer_init(&text);
    visit_entry(&walk, (struct json_entry){.value = root}, 0);
    rdb_write_raw(out, json_buffer_view(&text));
    json_buffer_deinit(&text);
}

void json_pieces_rebuild(const struct json *root, uint64_t from, uint64_t to,
                         struct command_writer *out) {
    struct json_buffer text;
    struct walk walk = {.from = from, .to = to, .text = &text, .commands = out};
    json_buffer_init(&text);
    json_buffer_init(&walk.path);
    visit_entry(&walk, (struct json_entry){.value = root}, 0);
    json_buffer_deinit(&walk.path);
    json_buffer_deinit(&text);
}
