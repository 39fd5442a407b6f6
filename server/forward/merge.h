/* Makes one reply out of the replies to the parts of a command. No IO. */
#pragma once

#include "server/resp/reply.h"

enum merge_kind {
    MERGE_FIRST,      /* All say the same: MSET, FLUSHALL, SCRIPT LOAD. */
    MERGE_SUM,        /* DEL, DBSIZE */
    MERGE_LEAST,      /* An integer, or each of an array of them: WAIT, SCRIPT EXISTS. */
    MERGE_JOIN,       /* Arrays, one after the other: KEYS. */
    MERGE_ANY,        /* A random one that is not null: RANDOMKEY. */
    MERGE_BY_KEY,     /* Arrays, with their elements in the order of the keys: MGET. */
    MERGE_MOST,       /* The highest integer: ACL DELUSER. */
    MERGE_FOUND,      /* As MERGE_SUM, but one OK is enough: CLIENT KILL. */
    MERGE_LINES,      /* Texts, one after the other: CLIENT LIST. */
    MERGE_INFO,       /* See info_sum.h. */
    MERGE_UNION,      /* Arrays, with each element once: PUBSUB CHANNELS. */
    MERGE_UNION_SIZE, /* The number of those: PUBSUB NUMPAT. */
    MERGE_COUNTS,     /* Arrays of the same names, each with a count: PUBSUB NUMSUB. */
};

struct merge {
    enum merge_kind kind;
    bool is_write;
    uint32_t part_count;    /* At least 1. */
    uint32_t random;        /* For MERGE_ANY. */
    uint32_t key_count;     /* For MERGE_BY_KEY. */
    uint32_t missing_count; /* Parts that were left out. */
    /* MERGE_BY_KEY: the part that has each key. MERGE_INFO: whether each part is a primary's. */
    uint32_t parts[];
};

/* `replies` has one reply for each part. If any is an error, the result is an error. It says so when
 * other parts of a write have succeeded. */
void merge_replies(const struct merge *merge, struct bytes replies, struct reply_writer *out);

/* Moves the first reply of `*rest` to `*out`. */
MUST_USE bool merge_take_reply(struct bytes *rest, struct bytes *out);
/* Takes a line of this type, with a number that is not negative, from `*rest`. */
MUST_USE bool merge_take_number(struct bytes *rest, uint8_t type, int64_t *out);
