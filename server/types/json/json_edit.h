/* Changes a document. No change fails, and each costs O(log n) for each level of its address, plus
 * what it adds and removes. Nodes that an image shares are copied first.
 *
 * All functions take the values that they are given, which must not lie in the document.
 */
#pragma once

#include "server/types/json/json_node.h"

struct json_editor {
    /* Is changed in place while its size and its being a tree stay the same. Else it moves to `moved_root`,
     * and the old bytes no longer own anything. */
    struct json *root;
    uint64_t seed;     /* For the hashes of names. */
    size_t held_bytes; /* Have left the document, but are still in an image. */
    uint8_t moved_root[JSON_VALUE_MAX];
};

static inline void json_editor_init(struct json_editor *editor, struct json *root, uint64_t seed) {
    editor->root = root;
    editor->seed = seed;
    editor->held_bytes = 0;
}

static inline bool json_editor_has_moved(const struct json_editor *editor) {
    return editor->root == json_at(editor->moved_root);
}

/* Continues with another root. The old one is not released. */
static inline void json_editor_take_root(struct json_editor *editor, const struct json *root) {
    editor->root = memcpy(editor->moved_root, root, json_size(root));
}

void json_edit_replace(struct json_editor *editor, struct json_address address,
                       const struct json *value);

/* Inserts entries before a position. An object takes members with new names, at its end. */
void json_edit_insert(struct json_editor *editor, struct json_address address, uint32_t position,
                      struct bytes entries);

void json_edit_remove_elements(struct json_editor *editor, struct json_address address,
                               uint32_t first, uint32_t count);

/* The last member takes its position. */
void json_edit_remove_member(struct json_editor *editor, struct json_address address,
                             uint32_t position);

/* Moves an element, or the last member, to the end of `out`. The caller releases it. */
void json_edit_detach(struct json_editor *editor, struct json_address address, uint32_t position,
                      struct json_buffer *out);
