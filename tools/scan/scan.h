/* Walks all keys of one server, or of many in parallel, and asks questions about each.
 *
 * Words: a *page* is the reply to one SCAN; a *batch* is a page with the replies to all questions.
 * Each node has a connection of its own. The questions about a page are sent in one write, followed
 * by the SCAN for the next page. So a batch costs a round trip or two, and all nodes work while the
 * caller processes one batch. While a failover takes place the questions are repeated for a few
 * seconds.
 *
 * Scanning does not affect eviction: CLIENT NO-TOUCH is on if the server supports it. Keys may be
 * any bytes. The guarantee of SCAN holds for each node: a key that exists all the time is returned
 * at least once.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/base/compiler.h"
#include "tools/client/client.h"
#include "tools/client/word_list.h"

/* Bit flags: what to fetch for each key. */
enum scan_question {
    SCAN_TYPE = 1,
    SCAN_LENGTH = 2, /* In the units of key_type.h. Needs SCAN_TYPE. */
    SCAN_MEMORY = 4,
    SCAN_FREQUENCY = 8, /* Needs a server with an LFU policy. */
};

#define SCAN_NO_ANSWER (-1) /* The key changed its type or went away between two questions. */

struct scanned_key {
    struct bytes name;
    struct bytes type;    /* As TYPE answers: "string", or the name of a module's type. */
    int64_t length;       /* 0 for types without. */
    int64_t memory_bytes; /* This and the next fields are 0 when the question was not asked. */
    int64_t frequency;    /* The logarithmic counter, 0 .. 255. */
};

/* A page with its answers. Valid until the next scan_next. */
struct scan_batch {
    const struct scanned_key *keys;
    size_t count; /* May be 0. */
    uint32_t db;
};

struct scan_settings {
    unsigned questions;             /* Of enum scan_question. */
    const struct bytes *pattern;    /* NULL: all keys. This and the next are borrowed. */
    const char *type;               /* NULL: all types. */
    const struct word_list *except; /* Globs of the keys to leave out; borrowed. May be NULL. */
    const char *cursor;     /* Where the first database of each node begins; NULL: at its start. */
    int64_t count;          /* Keys that a server looks at for a page. Negative: 10, and more
                               when it turns out that there are many, unless there are pauses. */
    int64_t memory_samples; /* Nested values that MEMORY USAGE looks at. Negative: its default. */
    uint32_t pause_ms;      /* After so many pages of a node; 0: none. */
    uint32_t pages_per_pause;
    uint32_t silence_ms; /* The scan fails if no node answers for so long; 0: no limit. */
    int stop_fd; /* Once it is readable, the scan ends after the batches under way. -1: none. */
};

struct scan;

struct scan *scan_create(const struct scan_settings *settings); /* Copied, but for the texts. */
void scan_destroy(struct scan *scan);                           /* NULL is fine. */

/* Adds a server that is connected and has selected its database. Waits for its answers.
 *
 * client:  taken, also on failure.
 * name:    for errors, as in "127.0.0.1:6379"; copied.
 * all_databases: scan every database that holds keys, not only the selected one.
 * Returns  false when the server refuses; scan_error says why.
 */
MUST_USE bool scan_take_node(struct scan *scan, struct client *client, const char *name,
                             bool all_databases);

/* Keys that the nodes held when they were added. 0 for a scan without questions, which does not
 * ask. */
uint64_t scan_key_count(const struct scan *scan);

enum scan_result {
    SCAN_BATCH,   /* Here is one. */
    SCAN_DONE,    /* All nodes are through. */
    SCAN_STOPPED, /* stop_fd was readable, and the answers that were on their way have come. */
    /* One of several connections broke; scan_error has the reason. The other nodes continue. */
    SCAN_NODE_LOST,
    SCAN_FAILED, /* A server refused, or the only connection broke: scan_error. It is over. */
};

/* Waits for the next batch of any node. `out_batch` is set for SCAN_BATCH alone. */
MUST_USE enum scan_result scan_next(struct scan *scan, struct scan_batch *out_batch);

/* Why the last call failed. */
const char *scan_error(const struct scan *scan);
/* The part of that text which is a server's error reply; empty if a connection has failed. */
struct bytes scan_refusal(const struct scan *scan);

/* Whether one of the globs matches the name. NULL is an empty list. */
bool scan_is_excepted(const struct word_list *except, struct bytes name);

/* Where to go on after the last batch: what `cursor` takes. NULL where that is no single place, as
 * with several nodes or databases. */
const char *scan_cursor(const struct scan *scan);

/* Keys that moved to another node, or were on their way, when they were asked about. */
uint64_t scan_moved_count(const struct scan *scan);
