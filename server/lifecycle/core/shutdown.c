#include "server/lifecycle/core/shutdown.h"

#include <stddef.h>

#include "server/base/check.h"

#define NEEDED "This node is a primary with slots: without it the cluster may go down. "

static struct shutdown_choice go(enum shutdown_phase phase, const char *reason) {
    return (struct shutdown_choice){phase, reason, false};
}

static struct shutdown_choice warn(enum shutdown_phase phase, const char *reason) {
    return (struct shutdown_choice){phase, reason, true};
}

static bool has(const struct shutdown_facts *facts, int argument) {
    return (facts->way & argument) != 0;
}

static struct shutdown_choice choose_after_request(const struct shutdown_facts *facts) {
    if (!has(facts, END_IS_SAFE) || !facts->has_slots)
        return go(SHUTDOWN_ASKING, "The shutdown is accepted.");
    return has(facts, END_IS_FORCED) ? warn(SHUTDOWN_ASKING, NEEDED "Exiting anyway.")
                                     : warn(SHUTDOWN_NONE, NEEDED "Can't exit.");
}

static struct shutdown_choice choose_by_replicas(const struct shutdown_facts *facts) {
    enum shutdown_phase next =
        has(facts, END_HANDS_OVER) && facts->has_slots ? SHUTDOWN_HANDING_OVER : SHUTDOWN_SYNCING;
    if (facts->is_caught_up) return go(next, "The shutdown goes on: no replica lacks data.");
    if (has(facts, END_IS_NOW)) return go(next, "The shutdown goes on: NOW was given.");
    if (facts->is_late) return go(next, "The shutdown goes on: shutdown-timeout has passed.");
    if (facts->phase == SHUTDOWN_CATCHING_UP) return go(facts->phase, NULL);
    return go(SHUTDOWN_CATCHING_UP, "Waiting for replicas before shutting down.");
}

static struct shutdown_choice choose_by_successor(const struct shutdown_facts *facts) {
    if (facts->has_failed)
        return warn(SHUTDOWN_SYNCING,
                    "No replica is in sync that could take over the slots of this node.");
    if (facts->is_replica)
        return go(SHUTDOWN_REDIRECTING, "A replica has taken over the slots of this node.");
    if (!facts->is_late) return go(facts->phase, NULL);
    return warn(SHUTDOWN_SYNCING, "No replica took over the slots of this node in time.");
}

static struct shutdown_choice choose_save(const struct shutdown_facts *facts) {
    if (!has(facts, END_SAVES) && (has(facts, END_SAVES_NOT) || !facts->has_save_points))
        return go(SHUTDOWN_DONE,
                  "No dump is written: NOSAVE was given, or there is no save point.");
    // A partly loaded data set must not overwrite the file that it comes from.
    if (facts->is_loading)
        return go(SHUTDOWN_DONE, "Data is being loaded: nothing is saved before exiting.");
    return go(SHUTDOWN_SAVING, "Saving the final RDB snapshot before exiting.");
}

struct shutdown_choice shutdown_choose(const struct shutdown_facts *facts) {
    switch (facts->phase) {
    case SHUTDOWN_REQUESTED:
        return choose_after_request(facts);
    case SHUTDOWN_ASKING:
    case SHUTDOWN_CATCHING_UP:
        return choose_by_replicas(facts);
    case SHUTDOWN_HANDING_OVER:
        return choose_by_successor(facts);
    case SHUTDOWN_REDIRECTING:
        if (!facts->is_late) return go(facts->phase, NULL);
        return go(SHUTDOWN_SYNCING, "The shutdown goes on: clients had time to be redirected.");
    case SHUTDOWN_SYNCING:
        if (!facts->has_failed || has(facts, END_IS_FORCED)) return choose_save(facts);
        return warn(SHUTDOWN_NONE, "The shutdown is refused: the append-only file lacks writes.");
    case SHUTDOWN_SAVING:
        if (!facts->has_failed) return go(SHUTDOWN_DONE, "The final dump is written.");
        return has(facts, END_IS_FORCED)
                   ? warn(SHUTDOWN_DONE, "Error trying to save the DB, exiting anyway.")
                   : warn(SHUTDOWN_NONE, "Error trying to save the DB, can't exit.");
    default:
        UNREACHABLE();
    }
}

struct shutdown_result shutdown_conclude(const struct shutdown_history *history) {
    if (!history->had_slots) return (struct shutdown_result){true, "it served no slots"};
    if (history->awaits_successor)
        return (struct shutdown_result){false, "its replicas may have newer data"};
    if (history->has_saved) return (struct shutdown_result){true, "it has saved its data"};
    if (history->confirms_writes)
        return (struct shutdown_result){false, "its dump may lack confirmed writes"};
    return (struct shutdown_result){true, "it confirms no writes"};
}
