/* check and info: what a cluster is like and what is wrong with it. */
#include <time.h>

#include "server/base/clock.h"
#include "tools/cluster/executor/executor.h"
#include "tools/cluster/executor/nodes/entry.h"
#include "tools/cluster/executor/nodes/facts.h"
#include "tools/cluster/executor/nodes/load.h"
#include "tools/cluster/executor/nodes/readiness.h"
#include "tools/cluster/executor/nodes/shared_state.h"
#include "tools/cluster/executor/nodes/standby_state.h"
#include "tools/cluster/executor/nodes/usage.h"
#include "tools/cluster/executor/output/show.h"
#include "tools/cluster/executor/output/waiting.h"
#include "tools/cluster/plan/findings.h"
#include "tools/cluster/verbs/verbs.h"

int executor_run_check(struct executor *executor, size_t count, const struct bytes *words) {
    struct address address;
    struct slot_set all;
    struct findings findings;
    struct log_summary log;
    if (executor_entry_address(executor, count, words, &address) == 0) return CLUSTER_FAILED;
    if (!executor_load(executor, &address)) return CLUSTER_FAILED;
    bool is_clean = executor_show_nodes(executor) && executor_wait_out_outage(executor);
    executor_load_log(executor, &log);
    // Scripts read the last lines, and expect another family's text under that family's name.
    if (!executor->context->is_json && profile_is_own(executor->report.profile))
        log_summary_describe(&log, !executor->report.is_brief, &executor->report.text);
    executor_show_differences(executor);
    executor_show_standby(executor);
    slot_set_fill(&all);
    if (executor->context->options.searches_owners) {
        is_clean &= executor_load_slot_keys(executor, &all);
    }
    // Not in the check that other verbs begin with: they may be the remedy.
    executor->checks_writes = executor->checks_outage = true;
    executor->checks_places = profile_is_own(executor->report.profile) ||
                              executor->context->is_json ||
                              executor->context->options.shows_extra_checks;
    if (executor->checks_places) {
        is_clean &= executor_load_machines(executor);
        executor_load_buses(executor);
        executor_load_endpoint_types(executor);
        executor_probe_members(executor);
        executor_find_copies(executor);
    }
    is_clean &= executor_check_into(executor, &findings);
    int status = is_clean ? CLUSTER_DONE : CLUSTER_FAILED;
    executor_write_summary(executor, &findings, &log, status);
    log_summary_deinit(&log);
    findings_deinit(&findings);
    return status;
}

/* Rates by user are the difference of two samples. */
static void measure_rates(struct executor *executor, struct usage_view *view,
                          struct buffer *errors) {
    enum { PAUSE_US = 500 * 1000 };
    struct usage_view earlier = *view;
    uint64_t began_us = clock_monotonic_us();
    waiting_sleep_us(PAUSE_US);
    *view = (struct usage_view){.by = earlier.by};
    buffer_clear(errors);
    executor_load_usage(executor, view, errors);
    usage_view_set_rates(view, &earlier, (double)(clock_monotonic_us() - began_us) / 1e6);
    usage_view_deinit(&earlier);
}

static int show_usage(struct executor *executor, const struct address *address) {
    struct usage_view view = {0};
    struct buffer errors = {0};
    if (!executor_usage_by(executor, &view.by) || !executor_load_any(executor, address))
        return CLUSTER_FAILED;
    executor_load_usage(executor, &view, &errors);
    if (view.by == USAGE_BY_USER && errors.len == 0) measure_rates(executor, &view, &errors);
    executor_show_usage(executor, &view, buffer_view(&errors));
    int status = errors.len == 0 ? CLUSTER_DONE : CLUSTER_FAILED;
    buffer_deinit(&errors);
    usage_view_deinit(&view);
    return status;
}

int executor_info(struct executor *executor, size_t count, const struct bytes *words) {
    struct address address;
    if (executor_entry_address(executor, count, words, &address) == 0) return CLUSTER_FAILED;
    if (executor->context->options.measure != NULL) return show_usage(executor, &address);
    bool is_shown = executor_load(executor, &address) && executor_show_nodes(executor);
    if (is_shown) executor_show_standby(executor);
    return is_shown ? CLUSTER_DONE : CLUSTER_FAILED;
}
