/* Enumerates all combinations of facts. The results are compared with the rules of release 0.7, so that
 * its directories open with the same data, and are checked for properties that must hold for each. */
#include <criterion/criterion.h>

#include "server/lifecycle/core/startup.h"

/* Takes the next digit of a combination's number. */
static unsigned take(uint32_t *rest, unsigned base) {
    unsigned digit = *rest % base;
    *rest /= base;
    return digit;
}

/* False after the last combination. */
static bool make_combination(uint32_t number, struct startup_facts *facts,
                             struct startup_load *load) {
    *facts = (struct startup_facts){
        .stop = {.is_recorded = true, .position = {7, 700}},
        .origins = {.dump = STARTUP_ORIGIN_OWN, .log = STARTUP_ORIGIN_OWN},
    };
    *load = (struct startup_load){.position = {3, 300}};
    bool *const flags[] = {
        &facts->is_aof_on,
        &facts->is_volatile,
        &facts->is_cluster,
        &facts->will_follow,
        &facts->has_slots,
        &facts->is_conf_copy,
        &facts->confirms_writes,
        &facts->has_dump,
        &facts->log.has_failed_sync,
        &facts->log.is_base_of_dump,
        &facts->stop.had_no_slots,
        &facts->stop.is_clean,
        &facts->stop.is_dump_replaced,
        &facts->stop.is_aof_replaced,
        &facts->stop.is_dump_of_sync,
        &load->has_changes,
        &load->has_skipped,
    };
    for (size_t i = 0; i < sizeof(flags) / sizeof(*flags); i++)
        *flags[i] = take(&number, 2) == 1;
    facts->log.files = (enum startup_log_files)take(&number, 3);
    facts->log.order = (enum startup_order)take(&number, 4);
    facts->log.cover = (enum startup_cover)take(&number, 3);
    return number == 0;
}

static bool is_possible(const struct startup_facts *facts) {
    const struct startup_stop *stop = &facts->stop;
    bool has_cluster_facts = facts->has_slots || facts->is_conf_copy || stop->had_no_slots ||
                             stop->is_clean || stop->is_dump_replaced || stop->is_aof_replaced ||
                             stop->is_dump_of_sync;
    return (facts->is_cluster || !has_cluster_facts) && !(facts->is_aof_on && facts->is_volatile) &&
           !(facts->has_slots && facts->will_follow);
}

typedef bool check_fn(const struct startup_facts *facts, const struct startup_load *load,
                      const struct loaded_data *data);

static void expect_of_all(check_fn *check) {
    struct startup_facts facts;
    struct startup_load load;
    uint32_t count = 0;
    for (uint32_t number = 0; make_combination(number, &facts, &load); number++) {
        if (!is_possible(&facts)) continue;
        load.source = startup_choose(&facts).source;
        load.has_file = load.source == STARTUP_FROM_DUMP ? facts.has_dump
                                                         : facts.log.files == STARTUP_LOG_PRESENT;
        const struct loaded_data data = startup_conclude(&facts, &load);
        if (!check(&facts, &load, &data)) cr_assert_fail("combination %u", number);
        count++;
    }
    cr_expect_eq(count, 1340928);
}

/* -- the rules of release 0.7, in the order in which it applied them -- */

static bool old_loads_dump(const struct startup_facts *facts) {
    if (!facts->is_aof_on) return true;
    if (!facts->has_dump || facts->log.files == STARTUP_LOG_UNREADABLE) return false;
    if (facts->log.order == STARTUP_ORDER_DUMP_IS_NEWER) return true;
    if (facts->log.files == STARTUP_LOG_ABSENT) return true;
    if (facts->log.has_failed_sync) return false;
    if (facts->log.order == STARTUP_ORDER_LOG_IS_NEWER) return false;
    return facts->log.order == STARTUP_ORDER_UNKNOWN; // Release 0.7 compared the files' times here.
}

static void old_note_restored(const struct startup_facts *facts, struct loaded_data *old) {
    if (facts->stop.had_no_slots) {
        old->may_be_backup = facts->will_follow;
        return;
    }
    old->kind = BUS_LOADED_RESTORED;
    old->position = facts->stop.position;
    old->wants_failback = facts->will_follow;
}

static void old_load_dump(const struct startup_facts *facts, struct loaded_data *old) {
    old->kind = facts->has_dump ? BUS_LOADED_SNAPSHOT : BUS_LOADED_NOTHING;
    if (facts->has_dump && facts->stop.is_dump_replaced) {
        old_note_restored(facts, old);
        if (old->kind == BUS_LOADED_RESTORED) old->action = STARTUP_SAVE_DUMP;
    } else if (facts->has_dump && facts->stop.is_dump_of_sync && facts->is_volatile) {
        old->action = STARTUP_REMOVE_DUMP;
    }
    if (!facts->is_aof_on) return;
    bool is_copy = old->kind != BUS_LOADED_RESTORED && facts->is_cluster;
    old->action = is_copy ? STARTUP_REWRITE_AS_DUMP : STARTUP_REWRITE;
}

static void old_load_log(const struct startup_facts *facts, const struct startup_load *load,
                         struct loaded_data *old) {
    old->kind = BUS_LOADED_LOG;
    if (facts->log.is_base_of_dump && !load->has_changes) old->kind = BUS_LOADED_SNAPSHOT;
    if (!load->has_file) old->kind = BUS_LOADED_NOTHING;
    if (facts->stop.is_aof_replaced && load->has_file) old_note_restored(facts, old);
    bool rewrites =
        old->kind == BUS_LOADED_RESTORED || facts->log.has_failed_sync || load->has_skipped;
    old->action = rewrites ? STARTUP_REWRITE : STARTUP_APPEND;
}

static struct loaded_data old_conclude(const struct startup_facts *facts,
                                       const struct startup_load *load) {
    struct loaded_data old = {.position = load->position, .action = STARTUP_KEEP_DUMP};
    if (old_loads_dump(facts))
        old_load_dump(facts, &old);
    else
        old_load_log(facts, load, &old);
    bool was_clean = facts->stop.is_clean && (!facts->stop.had_no_slots || facts->will_follow);
    bool is_backup = facts->has_slots && old.kind != BUS_LOADED_NOTHING && facts->is_conf_copy;
    old.has_stopped_cleanly = was_clean || (is_backup && !facts->confirms_writes);
    old.may_be_backup |= is_backup;
    return old;
}

/* The one difference: release 0.7 took such a log of a primary for one with all its writes. */
static bool has_superseded_log(const struct startup_facts *facts, const struct startup_load *load) {
    return load->source == STARTUP_FROM_LOG && load->has_file && facts->has_slots &&
           facts->log.order != STARTUP_ORDER_NONE && !facts->log.has_failed_sync;
}

static bool agrees_with_old_rules(const struct startup_facts *facts,
                                  const struct startup_load *load, const struct loaded_data *data) {
    if (!facts->is_aof_on && facts->log.cover == STARTUP_COVER_THIS_DUMP)
        return true; // Its directories have no covers.
    struct loaded_data old = old_conclude(facts, load);
    if (has_superseded_log(facts, load) && old.kind != BUS_LOADED_RESTORED) {
        old.kind = BUS_LOADED_SNAPSHOT;
        old.action = STARTUP_REWRITE_AS_DUMP;
    }
    return (data->source == STARTUP_FROM_DUMP) == old_loads_dump(facts) && data->kind == old.kind &&
           data->action == old.action && data->position.term_id == old.position.term_id &&
           data->position.offset == old.position.offset &&
           data->has_stopped_cleanly == old.has_stopped_cleanly &&
           data->may_be_backup == old.may_be_backup && data->wants_failback == old.wants_failback;
}

Test(startup, decides_as_release_0_7_did) {
    expect_of_all(agrees_with_old_rules);
}

/* -- properties -- */

static bool loses_no_file(const struct startup_facts *facts, const struct startup_load *load,
                          const struct loaded_data *data) {
    bool is_cache = facts->is_volatile && facts->log.order != STARTUP_ORDER_NONE;
    bool is_newest = facts->log.cover == STARTUP_COVER_THIS_DUMP && !is_cache;
    bool has_log = (facts->is_aof_on || is_newest) && facts->log.files == STARTUP_LOG_PRESENT;
    bool is_unreadable = facts->is_aof_on && facts->log.files == STARTUP_LOG_UNREADABLE;
    if (is_unreadable) return load->source == STARTUP_FROM_LOG; // The load fails.
    if (has_log && facts->log.order == STARTUP_ORDER_NONE && load->source != STARTUP_FROM_LOG)
        return false;
    return (data->kind == BUS_LOADED_NOTHING) == !(has_log || facts->has_dump);
}

Test(startup, starts_empty_only_without_files_and_never_skips_a_log_that_was_in_use) {
    expect_of_all(loses_no_file);
}

static bool respects_the_cover(const struct startup_facts *facts, const struct startup_load *load,
                               const struct loaded_data *data) {
    (void)data;
    const struct startup_log *log = &facts->log;
    bool is_from_log = load->source == STARTUP_FROM_LOG;
    if (log->cover == STARTUP_COVER_OTHER_DUMP && facts->has_dump)
        return !is_from_log || (facts->is_aof_on && startup_choose(facts).is_dump_foreign);
    bool is_newer = log->files == STARTUP_LOG_PRESENT && log->cover == STARTUP_COVER_THIS_DUMP &&
                    (log->order == STARTUP_ORDER_NONE ||
                     (log->order == STARTUP_ORDER_LOG_IS_NEWER && facts->has_dump));
    return !is_newer || is_from_log;
}

Test(startup, loads_a_log_that_covers_the_dump_and_loads_or_keeps_any_other_dump) {
    expect_of_all(respects_the_cover);
}

static bool keeps_the_log_on(const struct startup_facts *facts, const struct startup_load *load,
                             const struct loaded_data *data) {
    (void)load;
    bool rewrites = data->action == STARTUP_REWRITE || data->action == STARTUP_REWRITE_AS_DUMP;
    return facts->is_aof_on == (rewrites || data->action == STARTUP_APPEND) &&
           rewrites == (data->action_reason != NULL) && startup_choose(facts).reason != NULL;
}

Test(startup, opens_the_log_if_it_is_on_and_gives_its_reasons) {
    expect_of_all(keeps_the_log_on);
}

/* -- files that an operator has put in place, or that another server owns -- */

static bool make_origins(uint32_t number, struct startup_facts *facts) {
    *facts = (struct startup_facts){.has_dump = true};
    bool *const flags[] = {
        &facts->is_aof_on,
        &facts->is_volatile,
        &facts->is_cluster,
        &facts->will_follow,
        &facts->is_dump_shared,
        &facts->is_log_shared,
        &facts->origins.is_dump_current,
        &facts->origins.was_log_configured,
        &facts->origins.has_replicated,
    };
    for (size_t i = 0; i < sizeof(flags) / sizeof(*flags); i++)
        *flags[i] = take(&number, 2) == 1;
    facts->has_slots = facts->is_cluster && !facts->will_follow;
    facts->log.files = (enum startup_log_files)take(&number, 2);
    facts->log.order = (enum startup_order)take(&number, 4);
    facts->log.cover = (enum startup_cover)take(&number, 3);
    facts->origins.dump = (enum startup_origin)take(&number, STARTUP_ORIGIN_COUNT);
    facts->origins.log = (enum startup_origin)take(&number, STARTUP_ORIGIN_COUNT);
    return number == 0;
}

static bool is_shared(const struct startup_facts *facts) {
    return facts->is_dump_shared || facts->is_log_shared;
}

static bool is_restored(const struct startup_facts *facts, enum startup_source source) {
    const struct startup_load load = {.source = source, .has_file = true};
    return startup_conclude(facts, &load).is_restored;
}

Test(startup, a_dump_that_was_put_in_place_wins_or_stops_the_start) {
    struct startup_facts facts;
    for (uint32_t number = 0; make_origins(number, &facts); number++) {
        const struct startup_origins *origins = &facts.origins;
        bool is_copy = origins->dump == STARTUP_ORIGIN_COPY && !origins->is_dump_current;
        bool is_other =
            origins->dump == STARTUP_ORIGIN_OTHER && facts.log.cover != STARTUP_COVER_THIS_DUMP;
        if (!(is_copy || is_other) || origins->log != STARTUP_ORIGIN_OWN || is_shared(&facts))
            continue;
        const struct startup_choice choice = startup_choose(&facts);
        bool is_right = choice.refusal == STARTUP_ACCEPTED
                            ? choice.source == STARTUP_FROM_DUMP &&
                                  is_restored(&facts, choice.source) == !facts.will_follow
                            : choice.refusal == STARTUP_UNUSED_DUMP && facts.is_aof_on;
        if (!is_right) cr_assert_fail("combination %u", number);
    }
}

Test(startup, a_server_that_nobody_has_touched_starts_and_restores_nothing) {
    struct startup_facts facts;
    for (uint32_t number = 0; make_origins(number, &facts); number++) {
        const struct startup_origins *origins = &facts.origins;
        if (origins->dump != STARTUP_ORIGIN_OWN || origins->log != STARTUP_ORIGIN_OWN ||
            origins->was_log_configured != facts.is_aof_on || is_shared(&facts))
            continue;
        const struct startup_choice choice = startup_choose(&facts);
        if (choice.refusal != STARTUP_ACCEPTED || is_restored(&facts, choice.source))
            cr_assert_fail("combination %u", number);
    }
}

Test(startup, a_shared_file_is_skipped_only_where_that_loses_nothing) {
    struct startup_facts facts;
    for (uint32_t number = 0; make_origins(number, &facts); number++) {
        const struct startup_choice choice = startup_choose(&facts);
        if (choice.refusal != STARTUP_ACCEPTED) continue;
        bool skips_dump = choice.source == STARTUP_FROM_DUMP && facts.is_dump_shared;
        if ((facts.is_aof_on && facts.is_log_shared) ||
            (skips_dump && !facts.is_volatile && !facts.will_follow))
            cr_assert_fail("combination %u", number);
    }
}
