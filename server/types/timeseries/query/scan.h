/* Computes the rows of one series for a range, in steps of about one block.
 *
 * Rows are always computed forward, so a reversed query has the same ones. With COUNT, it first reads
 * backward to find where its last rows begin.
 */
#pragma once

#include "server/types/timeseries/core/series.h"
#include "server/types/timeseries/query/query.h"

/* Two samples can ask for any number of empty buckets. This bounds their values for all scans of a
 * command on one node. */
enum { SCAN_FILLED_MAX = 1 << 24 };
#define SCAN_FILLED_ERROR                                                                          \
    TSDB_ERROR(                                                                                    \
        "EMPTY would add more than 16777216 values: use COUNT, longer buckets or a shorter range")

/* A series as of one moment. It needs no lock. Release it with samples_deinit. */
struct series_snapshot {
    struct samples samples;
    uint64_t horizon;
};

/* `latest` is an open bucket that counts as a sample, or NULL. */
struct series_snapshot series_snapshot(const struct series *series, const struct sample *latest);

enum scan_phase {
    SCAN_AFTER,  /* Looks for the first number after the range, */
    SCAN_LAST,   /* for the beginning of the last rows, */
    SCAN_BEFORE, /* and for the last number before that. */
    SCAN_ROWS,
    SCAN_DONE,
    SCAN_TOO_LONG,
};

/* Callers read only `rows.count`. In the three neighbours, the value NaN says that there is none. */
struct range_scan {
    const struct series_snapshot *series;
    const struct range *range;
    struct aggregators aggregators;
    unsigned set; /* Of the aggregators. */
    enum scan_phase phase;
    uint64_t filled_count;
    uint64_t begin;       /* The first time that gets a row. */
    uint64_t found_count; /* SCAN_LAST: the rows from `begin` on. */
    struct sample after;  /* The first number after the range. */
    struct sample before; /* The last number before the bucket. */
    struct sample next;   /* For twa: the first number after the bucket, if its time says so. */
    bool has_bucket;
    uint64_t index; /* Of the bucket. */
    struct bucket bucket;
    struct samples_cursor cursor;
    struct rows_writer rows;
};

/* A scan is large, so one serves all series of a command. Free it with mem_free. */
struct range_scan *range_scan_create(const struct range *range);

/* The rows are appended to `out`. */
void range_scan_begin(struct range_scan *scan, const struct series_snapshot *series,
                      const struct aggregators *aggregators, struct buffer *out);

/* Call it until it returns SCAN_DONE or SCAN_TOO_LONG. */
enum scan_phase range_scan_step(struct range_scan *scan);
