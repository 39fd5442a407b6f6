/* A key's value as it was before a script changed it.
 *
 * A small value is copied. A larger one gets an image (image/image.h), so that only the parts that
 * change are copied. If memory is short, they go to a file.
 * All functions need the key's slot locked.
 */
#pragma once

#include "server/dispatch/context.h"

/* What the old values of one script share. All-zero at first. */
struct old_values {
    struct image_store *store; /* NULL until an image needs it. */
    size_t copied_bytes;
    size_t checked_bytes; /* Of the stash, when the headroom was last checked. */
};

/* All-zero: the key did not exist. */
struct old_value {
    struct record *record;
    struct image *image;  /* Instead of the record, until old_value_encode. */
    struct buffer pieces; /* Then: its encoding, as ranges of the stash. */
    const struct data_type *type;
    size_t copied_bytes; /* In the account of scripts, so that no key is evicted for them. */
    int64_t deadline_ms;
    uint32_t access;
    uint8_t rdb_type;
};

/* `record` is in context->keyspace. The cost does not grow with the number of its elements. */
void old_value_init(struct old_value *value, struct old_values *all,
                    const struct command_context *context, uint16_t slot,
                    const struct record *record);
/* Encodes the rest of the image, if there is one, so that the key's present value can be freed. O(size). */
void old_value_encode(struct old_value *value, struct old_values *all);
/* After that: the record, with its expiry time and access clock. O(size). NULL: the key did not exist. */
struct record *old_value_detach(struct old_value *value, struct old_values *all,
                                const struct command_context *context, struct bytes key);
void old_value_deinit(struct old_value *value, struct databases *databases);

/* The memory that would be free without the old values. */
size_t old_values_memory_used(const struct old_values *all);
void old_values_deinit(struct old_values *all); /* After each of them. */
