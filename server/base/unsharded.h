/* The slot of a key in a cluster, and the list of databases on which it depends.
 *
 * All keys of an *unsharded* database (cluster-unsharded-databases) have one slot, which follows from
 * the database's number. Any other key has the slot of its name.
 */
#pragma once

#include "server/base/compiler.h"
#include "server/base/slot_tag.h"

/* Numbers in a list are below this. So the longest list fits into an annotation of the append-only
 * file, which other servers read into 1 KB. */
#define UNSHARDED_MAX 256u

#define UNSHARDED_RDB_FIELD "dunlin-unsharded"
#define UNSHARDED_ANNOTATION "#UNSHARDED:"

/* For names that have a slot and belong to no database, such as shard channels. */
#define DATABASE_NONE UINT32_MAX

/* A plain value. An all-zero struct is the empty list. */
struct unsharded {
    uint32_t end; /* The highest number plus one. */
    uint8_t bits[UNSHARDED_MAX / 8];
};

static inline bool unsharded_is_empty(const struct unsharded *list) {
    return list->end == 0;
}

static inline bool unsharded_has(const struct unsharded *list, uint64_t db) {
    return UNLIKELY(db < list->end) && (list->bits[db / 8] >> db % 8 & 1) != 0;
}

/* The slot of a database, if it is unsharded. Stored data depends on these numbers. The step is the
 * golden section of the slots, which keeps any few consecutive databases far apart. */
static inline uint16_t slot_of_database(uint64_t db) {
    return (uint16_t)((3100 + db * 10125) % SLOT_TAG_SLOTS);
}

/* The server and the tools find every key's slot with this function. */
static inline uint16_t slot_of_key(const struct unsharded *list, uint64_t db, struct bytes name) {
    return unsharded_has(list, db) ? slot_of_database(db) : slot_of_name(name);
}

/* The database of the list that has this slot, or DATABASE_NONE. */
uint32_t unsharded_database_at(const struct unsharded *list, unsigned slot);

bool unsharded_equal(const struct unsharded *a, const struct unsharded *b);

/* 0 for the empty list only. Lists of numbers below 16 all have different checksums. */
uint16_t unsharded_checksum(const struct unsharded *list);

/* Adds the numbers of a text such as "1 2". False: a word is no number below UNSHARDED_MAX, and only
 * those before it were added. */
MUST_USE bool unsharded_add_text(struct unsharded *list, struct bytes text);

/* The numbers in ascending order, divided by blanks. */
struct unsharded_text {
    char text[UNSHARDED_MAX * 4];
};
struct unsharded_text unsharded_format(const struct unsharded *list);
