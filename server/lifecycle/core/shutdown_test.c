/* Enumerates all combinations of facts, and checks the properties that must hold for each. */
#include <criterion/criterion.h>

#include "server/lifecycle/core/shutdown.h"

static void check_choice(const struct shutdown_facts *facts) {
    const struct shutdown_choice choice = shutdown_choose(facts);
    enum shutdown_phase from = facts->phase;
    enum shutdown_phase to = choice.phase;
    bool is_forced = facts->way & END_IS_FORCED;
    bool is_needed = from == SHUTDOWN_REQUESTED && facts->way & END_IS_SAFE && facts->has_slots;
    bool loses_writes = from >= SHUTDOWN_SYNCING && facts->has_failed;
    cr_assert_eq(to == SHUTDOWN_NONE, !is_forced && (is_needed || loses_writes));
    cr_assert_eq(choice.reason == NULL, to == from);
    if (to == SHUTDOWN_NONE) return;
    // Every stop ends, and none skips the append-only file.
    cr_assert(to > from || (to == from && shutdown_waits(from) && !facts->is_late));
    cr_assert(to <= SHUTDOWN_SYNCING || from >= SHUTDOWN_SYNCING);

    bool asks = from == SHUTDOWN_ASKING || from == SHUTDOWN_CATCHING_UP;
    bool waits = !facts->is_caught_up && !facts->is_late && !(facts->way & END_IS_NOW);
    cr_assert_eq(to == SHUTDOWN_CATCHING_UP, asks && waits);
    cr_assert_eq(to == SHUTDOWN_HANDING_OVER && to != from,
                 asks && !waits && facts->way & END_HANDS_OVER && facts->has_slots);
    cr_assert_eq(to == SHUTDOWN_REDIRECTING && to != from,
                 from == SHUTDOWN_HANDING_OVER && !facts->has_failed && facts->is_replica);
    bool saves =
        facts->way & END_SAVES || (facts->has_save_points && !(facts->way & END_SAVES_NOT));
    cr_assert_eq(to == SHUTDOWN_SAVING, from == SHUTDOWN_SYNCING && saves && !facts->is_loading);
}

Test(shutdown, each_choice_has_a_reason_advances_and_loses_writes_only_if_forced) {
    for (enum shutdown_phase phase = SHUTDOWN_REQUESTED; phase < SHUTDOWN_DONE; phase++)
        for (int n = 0; n < 1 << 13; n++)
            check_choice(&(struct shutdown_facts){phase, n >> 7, n & 1, n & 2, n & 4, n & 8, n & 16,
                                                  n & 32, n & 64});
}

Test(shutdown, no_stop_is_clean_that_may_have_given_up_a_confirmed_write) {
    for (int n = 0; n < 1 << 5; n++) {
        const struct shutdown_history stop = {n & 1, n & 2, n & 4, n & 8, n & 16};
        const struct shutdown_result result = shutdown_conclude(&stop);
        bool has_served = stop.had_slots && !stop.awaits_successor;
        cr_assert_eq(result.is_clean,
                     !stop.had_slots || (has_served && (stop.has_saved || !stop.confirms_writes)));
    }
}
