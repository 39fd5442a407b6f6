/* The two messages of the fan-out. Their fields travel in the order of the structs below.
 *
 *     number   7 bits in a byte, lowest first; the high bit says that more follow
 *     string   its length, and its bytes
 *     list     a string that consists of strings
 *     node     a string of 40 bytes, or an empty one
 *     slots    the 256 words of the bitmap, as pairs of a repeat count and a word
 *
 * A decoded message borrows from its input. Bytes after the last field are ignored.
 */
#pragma once

#include "server/fanout/core/coverage.h"

enum { REFERRALS_MAX = 1024 }; /* Targets in one answer. */

void string_list_append(struct buffer *list, struct bytes string);
/* Takes the first string off the list. False: there is none. */
bool string_list_next(struct bytes *list, struct bytes *out);
/* Returns an array for mem_free; NULL if the list is empty. */
struct bytes *string_list_split(struct bytes list, uint32_t *out_count);
/* The same, sorted and without repetitions. */
struct bytes *string_list_sort(struct bytes list, uint32_t *out_count);
bool sorted_strings_have(const struct bytes *strings, uint32_t count, struct bytes wanted);

struct task_request {
    struct assignment assignment; /* Node, slots and source. No slots: a round for nodes. */
    struct bytes service;
    struct bytes payload;
    struct bytes skipped; /* A list of keys. */
    uint64_t timeout_ms;  /* 0: none. */
    struct node_id entry; /* Only for a write: its node, */
    struct bytes token;   /* and a secret by which that recognises its own requests. */

    /* The client. An internal call has no command. */
    struct bytes command; /* A list of arguments. */
    struct bytes user;
    struct bytes readable; /* A list of the key patterns that the user may read at the entry. */
    bool is_nopass;        /* The user needs no password there. */
    uint32_t db;
    uint8_t resp;
    uint8_t durability;
};

enum task_status {
    TASK_ANSWERED,
    TASK_FAILED,      /* The part is the text of an error. */
    TASK_DECLINED,    /* The node can't answer now. */
    TASK_UNSUPPORTED, /* It lacks the service. */
    TASK_DISTURBED,   /* Keys have left while the task ran. */
};

struct task_answer {
    enum task_status status;
    struct claim claim;
    struct bytes listed; /* A list of the keys that the node has in the referred slots. */
    uint64_t part_len;   /* The part follows the message. */
};

void task_request_encode(const struct task_request *request, struct buffer *out);
MUST_USE bool task_request_decode(struct bytes input, struct task_request *out);

void task_answer_encode(const struct task_answer *answer, struct buffer *out);
/* The caller clears out->claim.referrals, also after a failure. */
MUST_USE bool task_answer_decode(struct bytes input, struct task_answer *out);
