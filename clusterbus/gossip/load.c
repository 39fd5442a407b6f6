/* Whether this server is loaded (specification 6.11). A replica would get the same load with the role,
 * so a handover can't help.
 *
 * The speed of the network is unknown. So any traffic counts that could fill the slowest link on which
 * a cluster is likely to run.
 */
#include "clusterbus/gossip/gossip.h"
#include "server/base/minmax.h"

#define CORE_PERMILLE 1000u

/* Published messages are clients' traffic too. Heartbeats are not. */
static uint64_t published_bytes(const uint64_t *bytes_by_type) {
    return bytes_by_type[WIRE_PUBLISH] + bytes_by_type[WIRE_PUBLISH_SHARD];
}

static bool is_busy(const struct bus_usage *start, const struct bus_usage *now, uint64_t span_ms) {
    uint64_t permille = now->cpu_quota_permille != 0
                            ? min_u64(now->cpu_quota_permille, CORE_PERMILLE)
                            : CORE_PERMILLE;
    uint64_t bytes = max_u64(sub_or_zero(now->sent_bytes, start->sent_bytes),
                             sub_or_zero(now->received_bytes, start->received_bytes));
    return now->was_stalled || bytes * 1000 > span_ms * BUSY_BYTES_PER_S ||
           sub_or_zero(now->cpu_us, start->cpu_us) * 100 > span_ms * permille * BUSY_CPU_PERCENT;
}

/* Each tick compares with the allowance of the whole window, so heavy load shows at once. */
void load_note_tick(struct bus *bus, const struct bus_usage *usage) {
    struct own_load *load = &bus->gossip->load;
    struct bus_usage now = *usage;
    now.sent_bytes += published_bytes(bus->gossip->traffic.sent_bytes);
    now.received_bytes += published_bytes(bus->gossip->traffic.received_bytes);
    uint64_t span_ms = bus->now_ms - load->window_ms;
    if (is_busy(&load->usage, &now, later_of(span_ms, LOAD_WINDOW_MS))) load->busy_ms = bus->now_ms;
    if (span_ms < LOAD_WINDOW_MS) return;
    load->usage = now;
    load->window_ms = bus->now_ms;
}

/* This outlasts the calm time, so the scores that the load has caused are gone by then. */
bool i_am_loaded(const struct bus *bus) {
    return bus->now_ms - bus->gossip->load.busy_ms <= bus->config.node_timeout_ms + CALM_MIN_MS;
}
