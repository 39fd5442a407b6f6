/* Finds where a reply ends, in RESP2 or RESP3, without building it. It may arrive in pieces. */
#pragma once

#include "server/base/bytes.h"

/* All zero: before a reply. It is so again after REPLY_END_FOUND. */
struct reply_end {
    uint64_t values_left; /* That have not begun. */
    uint64_t bytes_left;  /* Of the current string, with its CRLF. */
    bool is_in_line;
    bool has_begun;
    bool takes_push; /* Set by the caller: the reply may be a push. */
};

enum reply_end_result { REPLY_END_FOUND, REPLY_END_NEEDS_MORE, REPLY_END_INVALID };

/* Passes over the bytes of the current reply at the start of `input`, and tells how many. An
 * incomplete header, which is short, is left for the next call. */
MUST_USE enum reply_end_result reply_end_find(struct reply_end *state, struct bytes input,
                                              size_t *out_len);
