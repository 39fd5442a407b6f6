/* Finds the keys of sketches, for which a missing key is an error. Each function answers `error` or
 * WRONGTYPE before it returns NULL or false. */
#pragma once

#include "server/dispatch/context.h"

/* The value of the command's index-th key. */
static inline const void *sketch_lookup(struct command_context *context, uint32_t index,
                                        enum record_type type, const char *error) {
    struct key key = context_key(context, index);
    bool has_failed = false;
    const struct record *record = context_find_typed(context, &key, type, &has_failed);
    if (record != NULL) return record_pointer(record);
    if (!has_failed) reply_error(context->reply, error);
    return NULL;
}

/* The value of the first key. Call sketch_note_change after changing it. */
static inline void *sketch_lookup_for_write(struct command_context *context, enum record_type type,
                                            const char *error) {
    struct key key = context_key(context, 0);
    struct table_entry entry;
    if (!context_find_typed_for_write(context, &key, type, &entry)) return NULL;
    if (entry.record != NULL) return record_pointer(entry.record);
    reply_error(context->reply, error);
    return NULL;
}

/* True if the first key does not exist. A key of any type gets `error`. */
static inline bool sketch_require_absent(struct command_context *context, const char *error) {
    struct key key = context_key(context, 0);
    struct table_entry entry;
    if (!context_find_for_write(context, &key, &entry)) return true;
    reply_error(context->reply, error);
    return false;
}

/* Sketches have no keyspace events of their own. */
static inline void sketch_note_change(struct command_context *context) {
    struct key key = context_key(context, 0);
    context_changed(context, &key, EVENT_MODULE, NULL);
}
