/* Changes a document on trial, and takes the changes back. That costs what they touch, where a copy
 * would cost the whole document. Nothing is propagated. */
#pragma once

#include "server/types/json/json_edit.h"

struct json_trial {
    struct json_editor *editor;
    struct json *stored_root; /* NULL for a missing key, which is tried as null. */
    struct json_buffer undo;  /* For each change: the old value, the address, and their lengths. */
};

/* The editor's root has not moved. */
void json_trial_begin(struct json_trial *trial, struct json_editor *editor);

/* About the memory that the trial keeps for a replaced value. */
static inline size_t json_trial_undo_bytes(const struct json *old, uint32_t depth) {
    return json_size(old) + (depth + 2) * sizeof(uint32_t);
}

/* The caller then replaces the value, or adds one member to the object. */
void json_trial_before_replace(struct json_trial *trial, struct json_address address);
void json_trial_before_add(struct json_trial *trial, struct json_address object);

/* The stored root has its old content again, though perhaps in other nodes. */
void json_trial_end(struct json_trial *trial);
