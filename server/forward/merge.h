/* Makes one reply out of the replies to the parts of a command. No IO. */
#pragma once

#include "server/command/forward_policy.h"
#include "server/resp/reply.h"

struct merge {
    enum merge_kind kind;
    bool is_write;
    uint32_t part_count;    /* At least 1. */
    uint32_t random;        /* For MERGE_ANY. */
    uint32_t key_count;     /* For MERGE_BY_KEY and MERGE_LEAST: the size of `parts`. */
    uint32_t missing_count; /* Parts that were left out. */
    /* MERGE_BY_KEY: the part that has each key. MERGE_INFO: whether each part is a primary's.
     * MERGE_LEAST: whether each element of an array is 1, whatever the parts have. */
    uint32_t parts[];
};

/* `replies` has one reply for each part. If any is an error, the result is an error. It says so when
 * other parts of a write have succeeded. */
void merge_replies(const struct merge *merge, struct bytes replies, struct reply_writer *out);

/* Moves the first reply of `*rest` to `*out`. */
MUST_USE bool merge_take_reply(struct bytes *rest, struct bytes *out);
/* Takes a line of this type, with a number that is not negative, from `*rest`. */
MUST_USE bool merge_take_number(struct bytes *rest, uint8_t type, int64_t *out);
