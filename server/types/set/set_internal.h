/* What the files of this module share: the structure, and the handlers that the rows name. */
#pragma once

#include "server/dispatch/context.h"
#include "server/structs/packed_set.h"
#include "server/structs/table.h"
#include "server/types/element.h"
#include "server/types/set/set.h"
#include "server/types/small_value.h"

enum set_encoding { SET_INTEGERS = 0, SET_STRIP = 1, SET_TABLE = 2, SET_PACKED = 3 };

static inline enum set_encoding set_encoding_of(const struct record *record) {
    return (enum set_encoding)(record_encoding(record) & ~RECORD_EMBEDDED);
}

static inline bool set_has_body(const struct record *record) {
    return set_encoding_of(record) <= SET_STRIP;
}

/* What a record of encoding SET_TABLE points to. */
struct set_table {
    struct table table;
    uint64_t seed; /* Seed of the members' order. */
    struct cow_reader *readers;
    size_t member_bytes; /* Including the overflow buckets. */
};

void set_destroy(struct record *record); /* Frees what the record points to. */
void set_prefetch(const struct record *record, struct bytes member, unsigned step);
/* See struct data_type. */
bool set_compact(struct record *record, struct save_walk *walk, struct mem_mover *mover);
MUST_USE struct record *set_copy(const struct record *record, struct bytes key);

/* As set_contains, for a member of another set: a number need not become text. */
bool set_contains_element(const struct record *record, const struct listpack_value *member);

/* As set_add, for a member of another set. */
bool set_add_element(struct record *record, const struct listpack_value *member,
                     const struct set_policy *policy);

/* Returns false when there is no such member. */
bool set_remove(struct record *record, struct bytes member);

/* Converts a small set, which will have about `count` members, to a packed set or, if
 * they do not fit there, to a table. */
void set_make_large(struct record *record, uint64_t count, uint64_t seed);
/* Converts any set to a table with room for `count` members. */
void set_make_table(struct record *record, size_t count, uint64_t seed);

/* NULL for other encodings. */
struct packed_set *set_packed_of(const struct record *record);

/* The table of a set, or NULL for other encodings. */
struct set_table *set_table_of(const struct record *record);
struct table_hasher set_hasher(const struct set_table *set);

/* A random member; the set is not empty. */
struct listpack_value set_random(const struct record *record, struct rng *rng);

/* `count` different random members, at most as many as the set has, in no particular order. */
void set_pick_different(const struct record *record, struct rng *rng, size_t count,
                        void (*visit)(void *arg, const struct listpack_value *member), void *arg);
/* Picks members of a strip in the same way, and removes each after its visit without a search. */
void set_pop_from_strip(struct record *record, struct rng *rng, size_t count,
                        void (*visit)(void *arg, const struct listpack_value *member), void *arg);

/* Ends the removal of members: deletes an empty set, and fits any other. */
void set_finish_removal(struct command_context *context, const struct key *key,
                        struct table_entry *entry);

/* set_commands.c */
void set_sadd(struct command_context *context);
void set_srem(struct command_context *context);
void set_smembers(struct command_context *context);
void set_sismember(struct command_context *context);
void set_smismember(struct command_context *context);
void set_scard(struct command_context *context);
void set_smove(struct command_context *context);
void set_sscan(struct command_context *context);

/* set_random.c */
void set_spop(struct command_context *context);
void set_srandmember(struct command_context *context);

/* set_algebra.c */
void set_sinter(struct command_context *context);
void set_sinterstore(struct command_context *context);
void set_sintercard(struct command_context *context);
void set_sunion(struct command_context *context);
void set_sunioncard(struct command_context *context);
void set_sunionstore(struct command_context *context);
void set_sdiff(struct command_context *context);
void set_sdiffcard(struct command_context *context);
void set_sdiffstore(struct command_context *context);
