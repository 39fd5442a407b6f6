/* All waiting of the cluster tool: bounded polls, which can tell the user what they wait for, and
 * plain pauses. No other file of the tool sleeps. */
#pragma once

#include <stdatomic.h>

#include "tools/cluster/executor/executor.h"

#define WAITING_UNLIMITED UINT64_MAX

struct waiting {
    uint64_t began_ms;
    uint64_t limit_ms;
    uint64_t poll_us;
    bool ignores_interrupt; /* For work that must be finished before the run ends. */
    struct buffer why;      /* The caller writes the present reason here. */
    struct buffer told;     /* The reasons that were shown. */
};

/* The limit for an option such as --cluster-wait, where 0 means no limit. */
uint64_t waiting_limit_ms(int64_t seconds);

/* Begins a wait with that limit and the default interval. */
struct waiting waiting_begin(int64_t seconds);
struct waiting waiting_poll(uint64_t limit_ms, uint64_t poll_us);
/* Needed only after a reason was written. */
void waiting_deinit(struct waiting *waiting);

uint64_t waiting_elapsed_ms(const struct waiting *waiting);
/* True when the limit has passed or the user has interrupted the run. */
bool waiting_is_over(const struct waiting *waiting);

/* Sleeps until the next poll. Returns false at once if the wait is over. */
MUST_USE bool waiting_next(const struct waiting *waiting);

/* Like waiting_next, but first shows the reason. The reason is cleared unless the wait is over. */
MUST_USE bool waiting_pause(struct waiting *waiting, struct executor *executor);

/* Prints the reason of a wait unless `told` has it, and adds it there. */
void executor_tell_waiting(struct executor *executor, struct bytes why, struct buffer *told);

/* A pause of fixed length. A signal that this thread handles ends it. */
void waiting_sleep_us(uint64_t us);
/* A pause that ends soon after another thread has set `is_ending`. */
void waiting_sleep_unless(uint64_t us, const atomic_bool *is_ending);
