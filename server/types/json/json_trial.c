#include "server/types/json/json_trial.h"

struct lengths {
    uint32_t value_len; /* 0: a member was added. */
    uint32_t depth;
};

void json_trial_begin(struct json_trial *trial, struct json_editor *editor) {
    static const uint8_t null[JSON_TREE_SIZE] = {JSON_TAG_NULL};
    trial->editor = editor;
    trial->stored_root = editor->root;
    json_buffer_init(&trial->undo);
    json_editor_take_root(editor, editor->root != NULL ? editor->root : json_at(null));
}

static void note(struct json_trial *trial, struct json_address address, struct bytes old) {
    struct lengths lengths = {(uint32_t)old.len, address.depth};
    json_buffer_append(&trial->undo, old);
    json_buffer_append(&trial->undo, bytes_of(address.positions, address.depth * sizeof(uint32_t)));
    json_buffer_append(&trial->undo, bytes_of(&lengths, sizeof(lengths)));
}

void json_trial_before_replace(struct json_trial *trial, struct json_address address) {
    const struct json *old = json_resolve(trial->editor->root, address);
    note(trial, address, json_bytes(old));
    struct json_node *tree = json_tree(old);
    if (tree == NULL) return;
    tree->refs++;
    // The editor will count the tree as held by an image, but it returns to the document.
    trial->editor->held_bytes -= tree->own_bytes + tree->below_bytes;
}

void json_trial_before_add(struct json_trial *trial, struct json_address object) {
    note(trial, object, BYTES_LITERAL(""));
}

static const uint8_t *pop(struct json_buffer *undo, size_t len) {
    undo->len -= len;
    return undo->data + undo->len;
}

static void undo_last(struct json_trial *trial) {
    struct json_editor *editor = trial->editor;
    struct lengths lengths;
    uint32_t positions[JSON_STORED_DEPTH_MAX];
    memcpy(&lengths, pop(&trial->undo, sizeof(lengths)), sizeof(lengths));
    size_t len = lengths.depth * sizeof(uint32_t);
    struct json_address address = {memcpy(positions, pop(&trial->undo, len), len), lengths.depth};
    if (lengths.value_len > 0) {
        json_edit_replace(editor, address, json_at(pop(&trial->undo, lengths.value_len)));
    } else {
        json_edit_remove_member(editor, address,
                                json_count(json_resolve(editor->root, address)) - 1);
    }
}

void json_trial_end(struct json_trial *trial) {
    struct json_editor *editor = trial->editor;
    while (trial->undo.len > 0)
        undo_last(trial);
    json_buffer_deinit(&trial->undo);
    const struct json *root = editor->root;
    editor->root = trial->stored_root;
    if (editor->root == NULL || json_tree(editor->root) == NULL) {
        json_release(json_bytes(root)); // A packed root was tried as a copy.
        return;
    }
    // The root may have been packed on the way, but its record can hold only a tree.
    json_put_tree(&editor->root->tag,
                  json_tree(root) != NULL
                      ? json_tree(root)
                      : json_tree_create(json_kind(root), json_entries(root), editor->seed));
}
