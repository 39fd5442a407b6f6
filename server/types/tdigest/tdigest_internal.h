/* The records and the command handlers of t-digests. */
#pragma once

#include "server/types/tdigest/tdigest.h"
#include "server/types/tdigest/tdigest_value.h"

/* The record owns the value. */
static inline struct record *tdigest_record_create(struct bytes key, struct tdigest *tdigest) {
    return record_create_pointer(&(struct record_spec){.type = RECORD_TDIGEST, .key = key},
                                 tdigest);
}

void tdigest_add_command(struct command_context *context);
void tdigest_byrank_command(struct command_context *context);
void tdigest_byrevrank_command(struct command_context *context);
void tdigest_cdf_command(struct command_context *context);
void tdigest_create_command(struct command_context *context);
void tdigest_info_command(struct command_context *context);
void tdigest_loadchunk_command(struct command_context *context);
void tdigest_max_command(struct command_context *context);
void tdigest_merge_command(struct command_context *context);
void tdigest_min_command(struct command_context *context);
void tdigest_quantile_command(struct command_context *context);
void tdigest_rank_command(struct command_context *context);
void tdigest_reset_command(struct command_context *context);
void tdigest_revrank_command(struct command_context *context);
void tdigest_trimmed_mean_command(struct command_context *context);
