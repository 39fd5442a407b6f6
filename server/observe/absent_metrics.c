/* Counters of Redis and Valkey for work that this server never does. Dashboards ask for them. */
#include "server/observe/observe_internal.h"

struct absent_sample {
    uint32_t none;
};

static void read_nothing(void *state, struct metric_samples *out) {
    (void)state;
    (void)metric_samples_add(out, NULL);
}

#define ALWAYS_0(name_, reason_)                                                                   \
    {                                                                                              \
        .name = (name_), .value = METRIC_VALUE(struct absent_sample, none),                        \
        .type = METRIC_COUNTER, .help = "Always 0: " reason_                                       \
    }
static const struct metric absent_rows[] = {
    ALWAYS_0("io_threaded_freed_objects", "there are workers, and no threads for I/O alone."),
    ALWAYS_0("io_threaded_accept_processed", "there are no I/O threads."),
    ALWAYS_0("io_threaded_poll_processed", "there are no I/O threads."),
    ALWAYS_0("io_threaded_total_prefetch_batches", "there are no I/O threads."),
    ALWAYS_0("io_threaded_total_prefetch_entries", "there are no I/O threads."),
    METRIC_END,
};

const struct metric_group absent_group = {
    .section = METRIC_SECTION_STATS,
    .order = 10,
    .rows = absent_rows,
    .sample_size = sizeof(struct absent_sample),
    .read = read_nothing,
};
