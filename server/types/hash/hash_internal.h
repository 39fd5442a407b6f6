/* What the files of this module share: the structure, and the handlers that the rows name. */
#pragma once

#include "server/dispatch/context.h"
#include "server/structs/slim.h"
#include "server/structs/table.h"
#include "server/types/element.h"
#include "server/types/hash/hash.h"
#include "server/types/small_value.h"

/* A record's encoding may also have RECORD_EMBEDDED, and that of a table or a flat hash
 * RECORD_TIMED_PARTS. */
enum hash_encoding { HASH_PAIRS = 0, HASH_TABLE = 1, HASH_SHAPED = 2, HASH_FLAT = 3 };
_Static_assert((HASH_FLAT & ~HASH_TABLE) == RECORD_LISTED_PARTS,
               "the keyspace reads its deadlines");
_Static_assert(RECORD_HASH <= RECORD_EMBEDDING_TYPE_MAX, "its record may have a body");

static inline enum hash_encoding hash_encoding_of(const struct record *record) {
    return (enum hash_encoding)(record_encoding(record) & HASH_FLAT);
}

/* True if OBJECT ENCODING says listpack. */
static inline bool hash_is_listpack(const struct record *record) {
    return (record_encoding(record) & HASH_TABLE) == 0;
}

/* What a record of encoding HASH_TABLE points to. */
struct hash_table {
    struct table table; /* These two are as in struct timed_parts. */
    uint32_t earliest;
    uint32_t timed_count;  /* How many fields have a deadline. */
    uint64_t seed;         /* Seed of the fields' order. */
    struct slim_pool pool; /* Its `bytes` include all fields and the overflow buckets. */
    struct cow_reader *readers;
};
_Static_assert(offsetof(struct hash_table, earliest) == offsetof(struct timed_parts, earliest),
               "the keyspace reads it there");

/* The limits of a small hash, and the seed for a hash that becomes a table. */
struct hash_policy {
    const struct data_type_options *options;
    uint64_t seed;
    const struct databases *databases; /* NULL while loading: `seed` is that of loaded values. */
    uint32_t expected_count; /* Such a table gets room for so many fields at once; 0: unknown. */
    bool is_field_new;       /* The caller knows that, so a strip is not searched. */
};

/* A field with its value: views that end with the next change of the hash. `text.data` is NULL for
 * a number. */
struct hash_pair {
    struct listpack_value field;
    struct listpack_value value;
    int64_t deadline_ms; /* Unix time; 0: none. */
};

/* An empty hash. The caller fills and fits it before it stores it in the keyspace. */
MUST_USE struct record *hash_record_create(struct bytes key);
/* Call it when the changes of a hash are complete. It may replace the record, as body_fit does. */
MUST_USE struct record *hash_fit(struct record *record);
void hash_destroy(struct record *record); /* Frees what the record points to. */
void hash_prefetch(const struct record *record, struct bytes field, unsigned step);
/* See struct data_type. */
bool hash_compact(struct record *record, struct save_walk *walk, struct mem_mover *mover);
bool hash_recode(struct record **inout_record, struct save_walk *walk, struct recoder *recoder);
MUST_USE struct record *hash_copy(const struct record *record, struct bytes key);

size_t hash_count(const struct record *record);

/* Returns true when the field is new. `field` and `value` must not be views into the hash. */
bool hash_set(struct record *record, struct bytes field, struct bytes value,
              const struct hash_policy *policy);

/* Returns false when there is no such field. */
bool hash_delete(struct record *record, struct bytes field);

/* Lets a small hash share its field names if other hashes have the same. Call it once after all
 * fields of a command were added or deleted. Views into the hash end. */
void hash_share_names(struct record *record);

/* -- deadlines of fields, whether they have passed or not -- */

/* How many fields have a deadline. O(1) for a table. */
uint32_t hash_timed_count(const struct record *record);

/* The earliest of them; INT64_MAX when there is none. Cost: table_earliest_ms. */
int64_t hash_earliest_ms(const struct record *record);

/* As hash_set, but replaces the deadline, too (0: none). The first deadline makes a hash flat or a table.
 * If the record is in the keyspace, call keyspace_note_parts afterwards. */
bool hash_set_timed(struct record *record, struct bytes field, struct bytes value,
                    int64_t deadline_ms, const struct hash_policy *policy);

/* The deadline of a field, 0 when it has none. False when there is no such field, or its deadline
 * is not after `now_ms`. */
bool hash_get_deadline(const struct record *record, struct bytes field, int64_t now_ms,
                       int64_t *out_deadline_ms);

/* How many fields are not expired at `now_ms`. */
size_t hash_living_count(const struct record *record, int64_t now_ms);

static inline bool hash_pair_is_over(const struct hash_pair *pair, int64_t now_ms) {
    return pair->deadline_ms != 0 && pair->deadline_ms <= now_ms;
}

/* For walks over the table: passes on only the fields that are not expired at `now_ms`. */
struct hash_filter {
    void (*visit)(void *arg, struct record *field);
    void *arg;
    int64_t now_ms;
};
void hash_visit_living(void *filter, struct record *field);

/* Sets the deadline of a field (0: removes it). False when there is no such field. Call
 * keyspace_note_parts afterwards. */
bool hash_set_deadline(struct record *record, struct bytes field, int64_t deadline_ms,
                       const struct hash_policy *policy);

/* Makes the hash a table if it is not one. */
void hash_convert(struct record *record, const struct hash_policy *policy);
/* Call it when a hash has become a table and has got fewer fields than were expected. */
void hash_trim(struct record *record);

/* The table, or NULL for a small hash. */
struct hash_table *hash_table_of(const struct record *record);

/* The hasher of the table's fields; valid as long as the hash. */
struct table_hasher hash_hasher(const struct hash_table *hash);

/* A record of the table as a pair. */
struct hash_pair hash_pair_of(const struct record *field);

/* Calls `visit` for each pair; in a table only for those with from <= order < to (`to` 0: to the
 * end). The hash must not change meanwhile. */
void hash_walk(const struct record *record, uint64_t from, uint64_t to,
               void (*visit)(void *arg, const struct hash_pair *pair), void *arg);

/* The same for all pairs of a small hash that are not expired at `now_ms`. */
void hash_walk_small(const struct record *record, int64_t now_ms,
                     void (*visit)(void *arg, const struct hash_pair *pair), void *arg);

void hash_hdel(struct command_context *context);
void hash_hexists(struct command_context *context);
void hash_hget(struct command_context *context);
void hash_hgetall(struct command_context *context);
void hash_hincrby(struct command_context *context);
void hash_hincrbyfloat(struct command_context *context);
void hash_hkeys(struct command_context *context);
void hash_hlen(struct command_context *context);
void hash_hmget(struct command_context *context);
void hash_hset(struct command_context *context);
void hash_hsetnx(struct command_context *context);
void hash_hstrlen(struct command_context *context);
void hash_hvals(struct command_context *context);

/* hash_expire.c */
uint32_t hash_expire_parts(struct command_context *context, const struct key *key,
                           struct table_entry *entry);
void hash_hexpire(struct command_context *context);
void hash_hpexpire(struct command_context *context);
void hash_hexpireat(struct command_context *context);
void hash_hpexpireat(struct command_context *context);
void hash_hpersist(struct command_context *context);
void hash_httl(struct command_context *context);
void hash_hpttl(struct command_context *context);
void hash_hexpiretime(struct command_context *context);
void hash_hpexpiretime(struct command_context *context);

/* hash_ex.c */
void hash_hsetex(struct command_context *context);
void hash_hgetex(struct command_context *context);
void hash_hgetdel(struct command_context *context);

/* hash_reader.c */
extern const struct field_reader hash_field_reader;

/* hash_scan.c */
void hash_hrandfield(struct command_context *context);
void hash_hscan(struct command_context *context);
