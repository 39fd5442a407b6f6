/* What --at or --before asks for, as a chain for each shard. */
#pragma once

#include "tools/cluster/restore/archive_reader.h"
#include "tools/cluster/restore/core/events.h"

struct goal {
    uint64_t time_ms; /* With an event: the millisecond before it. */
    bool is_latest;   /* goal_find_chains sets the time. */
    struct latest_moment latest;
    bool has_event;
    struct event_id event;
};

/* These functions report why they return false. */

/* Reads the options. */
MUST_USE bool goal_parse(struct executor *executor, struct goal *out);
/* Reads a time with a zone, or Unix seconds. */
MUST_USE bool goal_parse_time(struct report *report, const char *text, uint64_t *out_ms);

/* The part of an archive that the goal needs for these slots. */
struct archive_query goal_query(const struct goal *goal, const struct slot_set *slots);
/* The chains begin at intact snapshots. Warns if they may not be what the user expects. */
MUST_USE bool goal_find_chains(struct goal *goal, struct archive_reader *reader,
                               struct chains *out);
