/* A report about all keys: batches go in, text comes out. No IO and no clock.
 *
 * Each kind of report is a struct that begins with a struct scan_report. The texts are those of
 * redis-cli, which scripts parse.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "tools/client/profile.h"
#include "tools/scan/scan.h"

struct scan_report;

struct scan_report_kind {
    /* Of enum scan_question: what the report needs to know about each key. */
    unsigned questions;
    const char *introduction; /* Printed before the scan. */
    bool tells_news;          /* Prints lines while the scan runs, unless there is a live view. */

    /* Counts a key; appends a line if that is news. */
    void (*add)(struct scan_report *report, const struct scanned_key *key, uint32_t db,
                struct buffer *out);
    /* Appends the lines that a live view shows below the number of keys during the scan. */
    void (*append_state)(const struct scan_report *report, struct buffer *out);
    /* Appends the report at the end of the scan. */
    void (*append_end)(const struct scan_report *report, struct buffer *out);
    void (*destroy)(struct scan_report *report);
};

/* The scan, as far as all reports count it alike. */
struct scan_report {
    const struct scan_report_kind *kind;
    /* The program that runs the report sets this and the next three fields. */
    const struct profile *profile;
    uint64_t key_count; /* What there is to scan, as far as is known. */
    bool is_live;       /* A live view has shown how many keys were scanned. */
    bool was_stopped;   /* There are more keys than were scanned. */
    const char *cursor; /* Where to go on then; NULL: there is no single place. */

    uint64_t sampled;
    uint64_t name_bytes;
    double batch_percent; /* The share that had been scanned before the last batch. */
};

/* Counts a batch. Appends lines about what is new in it. */
void scan_report_add(struct scan_report *report, const struct scan_batch *batch,
                     struct buffer *out);

/* The share of the keys that were scanned, 0 .. 100. */
double scan_report_percent(const struct scan_report *report);

/* Appends a warning for each question about a key of the batch that got no answer. */
void scan_batch_append_warnings(const struct scan_batch *batch, struct buffer *out);

/* For the kinds: the heading of the end, and how many keys there were. */
void scan_report_append_summary(const struct scan_report *report, struct buffer *out);

/* The kinds. Each call creates one; release it with its destroy. */

/* --bigkeys: the longest keys of each type, or with `by_memory` (--memkeys) those that take the
 * most memory. */
struct scan_report *big_keys_create(bool by_memory);

/* --hotkeys: the `count` keys with the highest access counters. */
struct scan_report *hot_keys_report_create(size_t count);

/* --keystats: sizes, lengths and their distribution; the `top_count` largest keys. */
struct scan_report *key_stats_create(size_t top_count);
