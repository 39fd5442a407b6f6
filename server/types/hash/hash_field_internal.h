/* The records of a hash's table: a field with its value.
 *
 * A short field without a deadline is a slim record (structs/slim.h). Its tail is a byte with the
 * value's length and then the value, or HASH_FIELD_NUMBER and an integer in 8 bytes. Any other
 * field, and a compressed one, is a string record (types/string).
 */
#pragma once

#include "server/types/hash/hash_internal.h"
#include "server/types/string/string.h"

enum { HASH_FIELD_NUMBER = UINT8_MAX };

/* `deadline_ms` 0: none. The caller inserts the record into the hash's table. */
MUST_USE struct record *hash_field_create(struct hash_table *hash, struct bytes name,
                                          struct bytes value, int64_t deadline_ms);

/* `pool` is that of the hash, or NULL when all its fields are destroyed. */
void hash_field_destroy(void *pool, struct record *field);
/* Copies the field with its expiry time. `pool` is that of the hash that gets the copy. */
MUST_USE struct record *hash_field_copy(void *pool, const struct record *field);

/* These return the field, or a new record for it; the old one is destroyed then. `value` must not
 * be a view into the field. */
MUST_USE struct record *hash_field_set(struct hash_table *hash, struct record *field,
                                       struct bytes value, int64_t deadline_ms);
MUST_USE struct record *hash_field_set_deadline(struct hash_table *hash, struct record *field,
                                                int64_t deadline_ms);

/* The view ends with the next change of the hash, or as string_view says. A number may come as text. */
static inline struct listpack_value hash_field_value(const struct record *field) {
    if (LIKELY(record_is_bare(field))) {
        const uint8_t *tail = slim_tail(field);
        if (tail[0] != HASH_FIELD_NUMBER)
            return (struct listpack_value){.text = {tail + 1, tail[0]}};
        struct listpack_value value = {0};
        memcpy(&value.number, tail + 1, sizeof(value.number));
        return value;
    }
    if (record_encoding(field) == STRING_INT)
        return (struct listpack_value){.number = record_integer(field)};
    return (struct listpack_value){.text = string_view(field, NULL)};
}

size_t hash_field_unpacked_bytes(const struct record *field);

/* Offers the field's value (keyspace/recoder.h). The caller stores the result in the table. */
MUST_USE struct record *hash_field_recode(struct hash_table *hash, struct record *field,
                                          struct recoder *recoder);

/* Moves the field if that is worth it (base/mem_mover.h). The caller stores the result in the
 * table. */
MUST_USE struct record *hash_field_compact(struct hash_table *hash, struct record *field,
                                           struct mem_mover *mover);
