/* What --at or --before asks for, as a chain for each shard. */
#pragma once

#include "tools/cluster/restore/archive_reader.h"
#include "tools/cluster/restore/core/events.h"

struct goal {
    uint64_t time_ms; /* With an event: the millisecond before it. */
    bool has_event;
    struct event_id event;
};

/* Reads the options. Both functions report why they return false. */
MUST_USE bool goal_parse(struct executor *executor, struct goal *out);
MUST_USE bool goal_find_chains(const struct goal *goal, struct archive_reader *reader,
                               struct chains *out);
