#include "clusterbus/gossip/lateness.h"

#include "clusterbus/gossip/gossip.h"

#define DECAY_AFTER_MS 300u
#define DECAY_DIVISOR 3u
#define REPEATED_WAITS 3u
#define SCORE_MAX_TIMEOUTS 2u
#define BASE_RISE_DIVISOR 64u /* A path that has become longer for good ceases to count as late. */
#define WATCH_MS 1500u
#define CPU_SAMPLE_MS 1000u
#define BUSY_CPU_PERCENT 50u /* Of one core. */

static uint64_t score_at(const struct lateness *lateness, uint64_t at_ms) {
    uint64_t prompt_ms = at_ms - lateness->late_ms;
    uint64_t decay_ms =
        prompt_ms > DECAY_AFTER_MS ? (prompt_ms - DECAY_AFTER_MS) / DECAY_DIVISOR : 0;
    return lateness->score_ms > decay_ms ? lateness->score_ms - decay_ms : 0;
}

uint64_t lateness_score_ms(const struct bus *bus, const struct lateness *lateness) {
    return score_at(lateness, bus->now_ms);
}

void lateness_add(const struct bus *bus, struct lateness *lateness, uint64_t since_ms) {
    uint64_t from_ms = later_of(since_ms, lateness->late_ms);
    uint64_t before_ms = score_at(lateness, from_ms);
    uint64_t score_ms = before_ms + bus->now_ms - from_ms;
    uint64_t max_ms = bus->config.node_timeout_ms * SCORE_MAX_TIMEOUTS;
    if (before_ms == 0) *lateness = (struct lateness){.began_ms = from_ms};
    lateness->score_ms = score_ms < max_ms ? score_ms : max_ms;
    lateness->longest_ms = later_of(lateness->longest_ms, bus->now_ms - since_ms);
    lateness->late_ms = bus->now_ms;
    lateness->wait_count++;
}

/* ---- Answers to pings ---- */

static uint64_t waiting_since_ms(const struct bus *bus, const struct node *node) {
    return later_of(node->liveness.ping_sent_ms, bus->myself->timing.lateness.late_ms);
}

bool node_is_late(const struct bus *bus, const struct node *node) {
    return node_has_open_ping(node) && node->timing.base_ms != 0 &&
           bus->now_ms - waiting_since_ms(bus, node) > node->timing.base_ms + LATE_MS;
}

struct lateness node_lateness(const struct bus *bus, const struct node *node) {
    struct lateness lateness = node->timing.lateness;
    if (node_is_late(bus, node)) lateness_add(bus, &lateness, waiting_since_ms(bus, node));
    return lateness;
}

bool node_was_late_within(const struct bus *bus, const struct node *node, uint64_t span_ms) {
    return bus->now_ms - node_lateness(bus, node).late_ms < span_ms;
}

bool node_is_often_late(const struct bus *bus, const struct node *node, uint64_t score_ms) {
    struct lateness lateness = node_lateness(bus, node);
    return bus->now_ms - lateness.late_ms < RECENTLY_MS &&
           lateness_score_ms(bus, &lateness) >= score_ms;
}

bool node_seems_impaired(const struct bus *bus, const struct node *node, uint64_t score_ms) {
    bool is_repeated = node_lateness(bus, node).wait_count >= REPEATED_WAITS;
    return node_is_often_late(bus, node, is_repeated ? score_ms / 2 : score_ms);
}

bool node_hardly_answers(const struct bus *bus, const struct node *node) {
    uint64_t timeout_ms = bus->config.node_timeout_ms;
    uint64_t span_ms = bus->now_ms - node_lateness(bus, node).began_ms;
    if (span_ms > timeout_ms * SCORE_MAX_TIMEOUTS) span_ms = timeout_ms * SCORE_MAX_TIMEOUTS;
    return node_is_often_late(bus, node, later_of(timeout_ms, span_ms * 3 / 4));
}

void node_watch(const struct bus *bus, struct node *node) {
    node->watched_until_ms = bus->now_ms + WATCH_MS;
}

void node_forget_lateness(struct node *node) {
    node->timing.lateness = (struct lateness){0};
}

void lateness_note_pong(struct bus *bus, struct node *node) {
    struct node_timing *timing = &node->timing;
    if (!node_has_open_ping(node)) return;
    uint64_t round_trip_ms = later_of(bus->now_ms - node->liveness.ping_sent_ms, 1);
    timing->lateness = node_lateness(bus, node);
    if (timing->base_ms == 0 || round_trip_ms < timing->base_ms)
        timing->base_ms = round_trip_ms;
    else if (round_trip_ms < bus->config.node_timeout_ms)
        timing->base_ms += (round_trip_ms - timing->base_ms) / BASE_RISE_DIVISOR;
}

/* ---- This process ---- */

static void note_load(struct bus *bus, const struct bus_input *tick) {
    struct own_load *load = &bus->gossip->load;
    uint64_t span_ms = bus->now_ms - load->sampled_ms;
    if (tick->was_stalled) load->busy_ms = bus->now_ms;
    if (tick->cpu_ms == 0 || span_ms < CPU_SAMPLE_MS) return;
    if ((tick->cpu_ms - load->cpu_ms) * 100 > span_ms * BUSY_CPU_PERCENT)
        load->busy_ms = bus->now_ms;
    load->cpu_ms = tick->cpu_ms;
    load->sampled_ms = bus->now_ms;
}

void lateness_begin_step(struct bus *bus, const struct bus_input *input) {
    if (input->type == BUS_INPUT_TICK) note_load(bus, input);
    if (bus->has_loaded && bus->now_ms - bus->ticked_ms > BUS_TICK_MS + LATE_MS)
        lateness_add(bus, &bus->myself->timing.lateness, bus->ticked_ms + BUS_TICK_MS);
}

bool i_have_spare_capacity(const struct bus *bus) {
    return bus->now_ms - bus->gossip->load.busy_ms > bus->config.node_timeout_ms + CPU_SAMPLE_MS;
}
