/* Names the keys that `skip` leaves with another value: some on the screen, and all in a file and in --json. */
#pragma once

#include "tools/cluster/executor/executor.h"

/* Set `executor`, and leave the rest zero. */
struct skipped_keys {
    struct executor *executor;
    uint64_t count;
    struct buffer shown;   /* Lines for the screen. */
    struct buffer digests; /* A uint64_t for each key. */
    size_t sorted_count;   /* Of those: from earlier passes. */
    struct buffer path;
    FILE *file;
    int error; /* The errno of the file, or 0. */
};

/* Opens --cluster-skipped-file, so that a wrong path shows before the first write. Without that option the
 * first key creates a file in TMPDIR. With "-" all keys are shown, and there is no file. */
MUST_USE bool skipped_keys_open(struct skipped_keys *keys);
void skipped_keys_add(struct skipped_keys *keys, uint64_t db, struct bytes name);
/* Call it before keys are sent again. Keys that have been named are not added a second time. */
void skipped_keys_begin_pass(struct skipped_keys *keys);
/* Reports the keys, and releases everything. False: the file could not be written to its end. */
bool skipped_keys_finish(struct skipped_keys *keys);
