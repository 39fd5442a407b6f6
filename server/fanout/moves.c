#include "server/fanout/moves.h"

#include "server/base/clock.h"
#include "server/base/slot_set.h"
#include "server/fanout/engine.h"

void fanout_note_routes(struct fanout *fanout) {
    ASSERT_PARKED();
    fanout->routes_version++;
}

void fanout_hold_tasks(struct fanout *fanout) {
    fanout->hold_count++;
}

void fanout_release_tasks(struct fanout *fanout) {
    fanout->hold_count--;
}

bool fanout_is_counting(const struct fanout *fanout) {
    return fanout->counting_count > 0;
}

void fanout_note_departure(struct fanout *fanout, uint16_t slot) {
    departures_note(fanout->departures, slot, clock_monotonic_us());
}

void fanout_note_departures(struct fanout *fanout, const struct slot_set *slots) {
    ASSERT_PARKED();
    uint64_t now_us = clock_monotonic_us();
    SLOT_SET_FOR_EACH (slot, slots)
        departures_note(fanout->departures, slot, now_us);
}
