/* What all writes share: the key, the order of the matches, changes with their effects.
 *
 * No write is propagated as it was sent, since many mean something else in valkey-json. Each change is
 * an effect of its own, at a path of names and indexes (docs/internals/spec/json.md).
 */
#pragma once

#include "server/base/merge_sort.h"
#include "server/types/json/json_call.h"
#include "server/types/json/json_edit.h"

/* The most that the changes at one path will take. Each check adds to it, and asks for all of it. */
struct json_needs {
    uint64_t bytes;
    uint64_t change_count;
    uint64_t added_len;   /* The text of the new values. */
    uint64_t matched_len; /* The text that may be removed. */
    uint64_t frames_len;  /* The effects without their values, */
    uint64_t frame_max;   /* and the longest of those. */
    uint64_t effects_len; /* Follows from the others. */
};

struct json_write {
    struct json_call call;
    struct json_buffer
        order; /* Of struct sort_item: the matches, to be changed from the last item on. */
    struct json_buffer entries;              /* On their way into the document. */
    struct json_buffer results;              /* For the command. */
    const struct json_match *answered_match; /* Also: its result is the reply to a legacy path. */

    /* From json_write_open to json_write_commit: */
    struct key key;
    struct table_entry entry;
    int64_t deadline_ms;
    bool is_changed;
    bool is_replaced; /* The record still owns the old root. */
    bool is_deleted;  /* The key goes. */
    bool
        has_effects; /* Changes are propagated one by one. If not, the commit sends the document. */
    size_t effect_bytes;
    struct json_needs needs;
    struct json_editor editor; /* Its root is NULL for a missing key. */
};

void json_write_run(struct command_context *context,
                    const char *(*change)(struct json_write *write));

/* For a command whose meaning depends on the server that sent it: a replica's append-only file gets
 * its effects instead. Call it before json_write_open. */
void json_write_log_effects(struct json_write *write);

const char *json_write_open(struct json_write *write, uint32_t key_index);
/* Stores the document and publishes the event, if anything has changed. */
void json_write_commit(struct json_write *write, const char *event);
/* Charges an image for the nodes that only it still has. A commit does so itself. */
void json_write_charge_image(const struct json_write *write);

/* Replaces the call's text by a path of names and indexes. `last` is one more step, or NULL. */
void json_write_print_path(struct json_write *write, struct json_address address,
                           const struct json_entry *last);

/* The float format in which Redis would keep this array; JSON_F64 also if it has other values. O(n) */
enum json_float json_array_format(const struct json *array);

/* -- checks -- */

/* About the memory that so many changes take for nodes that an image shares. */
size_t json_write_copied_bytes(const struct json_write *write, uint64_t change_count);

/* Finds the path's matches and sorts them by address. No change then moves a match of an earlier item. */
const char *json_write_select(struct json_write *write);

static inline size_t json_write_count(const struct json_write *write) {
    return write->order.len / sizeof(struct sort_item);
}

static inline struct sort_item *json_write_items(const struct json_write *write) {
    return (struct sort_item *)write->order.data;
}

static inline struct json_match *json_write_match(const struct json_write *write, size_t index) {
    return json_write_items(write)[index].element;
}

static inline struct json_address json_write_address(const struct json_write *write, size_t index) {
    return json_match_address(&write->call.matches, json_write_match(write, index));
}

/* Takes the matches out of the order that lie inside another, or repeat one. */
void json_write_drop_covered(struct json_write *write);

/* Whether the input fits inside so many containers. */
static inline bool json_write_fits_depth(const struct json_write *write, uint32_t depth) {
    const struct json_builder *input = &write->call.input;
    return input->deepest == 0 || depth + input->deepest <= input->depth_max;
}

/* False if the text can surely grow by so much. O(1) */
bool json_write_is_near_limit(const struct json_write *write, uint64_t added);

/* Asks for `bytes`, on top of the write's needs so far. */
const char *json_write_require(struct json_write *write, size_t bytes);

/* Checks size and memory before the text grows by up to `added` bytes, and loses `removed`. */
const char *json_write_admit(struct json_write *write, uint64_t added, uint64_t removed);

/* -- changes, as in json_edit.h. The values are borrowed: see json_claim_trees. -- */

void json_write_replace(struct json_write *write, struct json_address address,
                        const struct json *value);
void json_write_add_member(struct json_write *write, struct json_address object, struct bytes name,
                           const struct json *value);
void json_write_remove(struct json_write *write, struct json_address container, uint32_t position);
void json_write_insert(struct json_write *write, struct json_address array, uint32_t position,
                       struct bytes values);
void json_write_pop(struct json_write *write, struct json_address array, uint32_t position,
                    struct json_buffer *out);
void json_write_trim(struct json_write *write, struct json_address array, uint32_t first,
                     uint32_t last);
void json_write_append_string(struct json_write *write, struct json_address string,
                              const struct json *suffix);
void json_write_empty(struct json_write *write, struct json_address address, enum json_kind kind);
