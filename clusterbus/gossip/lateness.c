#include "clusterbus/gossip/lateness.h"

#include "clusterbus/gossip/gossip.h"
#include "server/base/minmax.h"

static uint64_t eighths_ms(const struct bus *bus, uint64_t eighths) {
    return bus->config.node_timeout_ms * eighths / 8;
}

static bool is_calm_at(const struct bus *bus, uint64_t late_ms, uint64_t at_ms) {
    return at_ms - late_ms > later_of(CALM_MIN_MS, eighths_ms(bus, CALM_EIGHTHS));
}

static uint64_t score_at(const struct bus *bus, struct lateness lateness, uint64_t at_ms) {
    if (is_calm_at(bus, lateness.scored_ms, at_ms)) return 0;
    uint64_t decay_ms = sub_or_zero(at_ms - lateness.scored_ms, DECAY_AFTER_MS) / DECAY_DIVISOR;
    return sub_or_zero(lateness.score_ms, decay_ms);
}

/* Adds a wait from `since_ms` until now. Of a wait that was added before, only the rest counts. */
static void add_wait(const struct bus *bus, struct lateness *lateness, uint64_t since_ms) {
    uint64_t from_ms = later_of(since_ms, lateness->scored_ms);
    uint64_t until_ms = min_u64(bus->now_ms, since_ms + eighths_ms(bus, ONE_WAIT_EIGHTHS));
    uint64_t score_ms = score_at(bus, *lateness, from_ms) + sub_or_zero(until_ms, from_ms);
    lateness->score_ms = min_u64(score_ms, eighths_ms(bus, SCORE_MAX_EIGHTHS));
    lateness->scored_ms = lateness->late_ms = bus->now_ms;
}

/* Time in which this process did not run counts against no other node. */
static uint64_t awake_since_ms(const struct bus *bus, uint64_t since_ms) {
    return later_of(since_ms, bus->myself->timing.lateness.late_ms);
}

/* Adds the wait for an answer to a question from that time, if it is late. */
static void add_question(const struct bus *bus, const struct node *node, uint64_t asked_ms,
                         uint64_t limit_ms, struct lateness *lateness) {
    uint64_t since_ms = awake_since_ms(bus, later_of(asked_ms, node->timing.progress_ms));
    if (bus->now_ms - since_ms > node->timing.base_ms + limit_ms) add_wait(bus, lateness, since_ms);
}

bool node_has_late_ping(const struct bus *bus, const struct node *node) {
    return node_has_open_ping(node) && node->timing.base_ms != 0 &&
           bus->now_ms - awake_since_ms(bus, node_pinged_ms(node)) > node->timing.base_ms + LATE_MS;
}

/* Progress keeps a late ping from the score. But the path is slow, so the node is no witness. */
static struct lateness with_open_ping(const struct bus *bus, const struct node *node) {
    struct lateness lateness = node->timing.lateness;
    if (!node_has_late_ping(bus, node)) return lateness;
    add_question(bus, node, node_pinged_ms(node), LATE_MS, &lateness);
    lateness.late_ms = bus->now_ms;
    return lateness;
}

enum grade node_grade(const struct bus *bus, const struct node *node) {
    struct lateness lateness = with_open_ping(bus, node);
    if (is_calm_at(bus, lateness.late_ms, bus->now_ms)) return GRADE_PROMPT;
    uint64_t score_ms = score_at(bus, lateness, bus->now_ms);
    if (score_ms < eighths_ms(bus, DOUBTFUL_EIGHTHS)) return GRADE_LATE;
    if (score_ms < eighths_ms(bus, OFTEN_LATE_EIGHTHS)) return GRADE_DOUBTFUL;
    return score_ms < eighths_ms(bus, IMPAIRED_EIGHTHS) ? GRADE_OFTEN_LATE : GRADE_IMPAIRED;
}

void node_watch(const struct bus *bus, struct node *node) {
    node->watched_until_ms = bus->now_ms + WATCH_MS;
}

void lateness_note_pong(struct bus *bus, struct node *node) {
    struct node_timing *timing = &node->timing;
    if (!node_has_open_ping(node)) return;
    uint64_t round_trip_ms = later_of(bus->now_ms - node_pinged_ms(node), 1);
    timing->lateness = with_open_ping(bus, node);
    if (timing->base_ms == 0 || round_trip_ms < timing->base_ms)
        timing->base_ms = round_trip_ms;
    else if (round_trip_ms < bus->config.node_timeout_ms)
        timing->base_ms += (round_trip_ms - timing->base_ms) / BASE_RISE_DIVISOR;
}

void lateness_note_missing_ack(struct bus *bus, struct node *node, uint64_t asked_ms) {
    add_question(bus, node, asked_ms, LATE_ACK_MS, &node->timing.lateness);
}

void lateness_note_progress(struct bus *bus, struct node *node) {
    node->timing.lateness = with_open_ping(bus, node);
    node->timing.progress_ms = bus->now_ms;
}

void lateness_forget(struct node *node) {
    node->timing.lateness = (struct lateness){0};
}

void lateness_begin_step(struct bus *bus, const struct bus_input *input) {
    if (input->type == BUS_INPUT_TICK) load_note_tick(bus, &input->usage);
    if (bus->has_loaded && bus->now_ms - bus->ticked_ms > BUS_TICK_MS + LATE_MS)
        add_wait(bus, &bus->myself->timing.lateness, bus->ticked_ms + BUS_TICK_MS);
}

uint64_t lateness_back_off_ms(const struct bus *bus, uint32_t earlier_count) {
    uint64_t timeouts = 1;
    for (uint32_t i = 0; i < earlier_count && timeouts < BACK_OFF_TIMEOUTS; i++)
        timeouts *= 2;
    return timeouts * bus->config.node_timeout_ms;
}
