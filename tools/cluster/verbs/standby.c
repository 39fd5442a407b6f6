/* follow, switchover and promote (docs/guides/standby.md). */
#include <time.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/minmax.h"
#include "server/base/number.h"
#include "tools/client/interrupt.h"
#include "tools/cluster/executor/nodes/entry.h"
#include "tools/cluster/executor/output/event.h"
#include "tools/cluster/standby/link.h"
#include "tools/cluster/verbs/verbs.h"

enum { BUFFER_BYTES = 256 << 20, BUFFER_MIN_BYTES = 1 << 20, POLL_US = 50000, CURRENT_MS = 5000 };

static int fail(struct executor *executor, const char *text, const struct site *site) {
    report_error(
        &executor->report, "[ERR] %s%.*s\n", text,
        BYTES_PRINTED(site == NULL ? BYTES_LITERAL("") : bytes_trim(buffer_view(&site->error))));
    return CLUSTER_FAILED;
}

static int with_standby(struct executor *executor, size_t count, const struct bytes *words,
                        int (*run)(struct executor *executor, struct site *standby)) {
    struct address address;
    if (address_parse_words(count, words, &address) != count) {
        executor_tell_invalid_address(executor->context);
        return CLUSTER_FAILED;
    }
    struct site *standby = site_create(executor, &address, false);
    int status = site_read(standby, "STATUS") ? run(executor, standby)
                                              : fail(executor, "Can't use the standby: ", standby);
    executor_flush(executor);
    site_destroy(standby);
    return status;
}

static uint64_t deadline_ms(const struct executor *executor) {
    int64_t seconds = executor->context->options.wait_seconds;
    return seconds > 0 ? clock_monotonic_ms() + (uint64_t)seconds * 1000 : UINT64_MAX;
}

/* The time of the oldest complete slot; 0: there is none. */
static uint64_t find_complete(const struct site *site, uint64_t link,
                              struct slot_set *out_incomplete) {
    uint64_t time_ms = UINT64_MAX;
    slot_set_fill(out_incomplete);
    SLOT_SET_FOR_EACH (slot, &site->known) {
        if (!position_is_complete(&site->positions[slot], link)) continue;
        slot_set_remove(out_incomplete, slot);
        time_ms = min_u64(time_ms, site->positions[slot].time_ms);
    }
    return time_ms == UINT64_MAX ? 0 : time_ms;
}

/* -- follow -- */

static int follow(struct executor *executor, struct site *standby) {
    const struct cluster_options *options = &executor->context->options;
    struct address address;
    uint64_t bytes = BUFFER_BYTES;
    if (options->from == NULL || !address_parse(bytes_of_text(options->from), &address))
        return fail(executor, "follow needs --cluster-from host:port, a node of the source.", NULL);
    if (options->buffer_size != NULL &&
        (!number_parse_memory(bytes_of_text(options->buffer_size), &bytes) ||
         bytes < BUFFER_MIN_BYTES))
        return fail(executor, "--cluster-buffer needs a size of at least 1mb.", NULL);
    if (options->match != NULL || options->from_db >= 0)
        return fail(
            executor,
            "A standby has all keys: follow takes neither --cluster-match nor --cluster-from-db.",
            NULL);
    struct site *source = site_create(executor, &address, true);
    int status = link_run(executor, source, standby, bytes);
    site_destroy(source);
    return status;
}

int executor_follow(struct executor *executor, size_t count, const struct bytes *words) {
    return with_standby(executor, count, words, follow);
}

/* -- switchover -- */

/* Whether all slots are complete and advance, so that the source's writers would not wait in vain. */
static bool is_current(struct site *site) {
    struct slot_set incomplete;
    uint64_t epoch = site->epoch;
    uint64_t newest_ms = 0;
    SLOT_SET_FOR_EACH (slot, &site->known)
        newest_ms = max_u64(newest_ms, site->positions[slot].time_ms);
    for (uint64_t end_ms = clock_monotonic_ms() + CURRENT_MS;
         clock_monotonic_ms() < end_ms && !interrupt_is_requested(); usleep(POLL_US))
        if (site_read(site, "STATUS") && site_agrees(site, epoch) &&
            find_complete(site, standby_epoch_of(epoch).link, &incomplete) > newest_ms &&
            slot_set_is_empty(&incomplete))
            return true;
    return false;
}

/* A former source becomes a standby a moment after its successor takes writes. */
static void await_last_switchover(struct site *site) {
    uint64_t end_ms = clock_monotonic_ms() + CURRENT_MS;
    while (standby_epoch_of(site->epoch).role == STANDBY_HANDING_OVER &&
           clock_monotonic_ms() < end_ms && site_read(site, "STATUS"))
        usleep(POLL_US);
}

static int switch_over(struct executor *executor, struct site *site) {
    await_last_switchover(site);
    struct standby_epoch epoch = standby_epoch_of(site->epoch);
    if (epoch.role != STANDBY_FOLLOWS && epoch.role != STANDBY_TAKING_OVER)
        return fail(executor,
                    "The cluster at this address is no standby. Name a node of the cluster that is "
                    "to take over.",
                    NULL);
    if (epoch.role == STANDBY_FOLLOWS) {
        if (!slot_set_is_empty(&site->unserved))
            return fail(executor, "The standby can't take over: ", site);
        if (!is_current(site))
            return fail(executor,
                        "Not all slots of the standby follow the source. Is the follower running? "
                        "Nothing has changed.",
                        NULL);
        epoch = epoch_with_role(epoch, STANDBY_TAKING_OVER, epoch.pair);
        if (!site_set_epoch(site, epoch))
            return fail(executor, "The standby has not confirmed the request: ", site);
    }
    uint64_t asked = site->epoch;
    uint64_t end_ms = deadline_ms(executor);
    while (!(site_read(site, "STATUS") && site->epoch > asked && site_agrees(site, site->epoch)) &&
           clock_monotonic_ms() < end_ms && !interrupt_is_requested())
        usleep(POLL_US);
    if (site->epoch <= asked &&
        !site_set_epoch(site, epoch_with_role(epoch, STANDBY_FOLLOWS, epoch.pair)))
        return fail(executor, "The outcome is unknown: see standby_role in INFO on both sides. ",
                    site);
    struct standby_epoch now = standby_epoch_of(site->epoch);
    if (now.pair != epoch.pair)
        return fail(executor, "The standby was promoted meanwhile, and may lack writes.", NULL);
    if (now.role != STANDBY_ACTIVE)
        return fail(executor,
                    "The switchover was called off: see the follower's output. If the follower has "
                    "ended, start it again, so that the source takes writes.",
                    NULL);
    report_ok(&executor->report, "[OK] This cluster has all writes, and takes new ones. The former "
                                 "source is its standby.\n");
    return CLUSTER_DONE;
}

int executor_switchover(struct executor *executor, size_t count, const struct bytes *words) {
    return with_standby(executor, count, words, switch_over);
}

/* -- promote -- */

static void report_promotion(struct executor *executor, int status, uint64_t time_ms,
                             const struct slot_set *incomplete) {
    struct buffer slots = {0};
    struct tm parts = {0};
    char date[32];
    time_t seconds = (time_t)(time_ms / 1000);
    gmtime_r(&seconds, &parts);
    strftime(date, sizeof(date), "%F %T", &parts);
    slot_set_append_runs(incomplete, false, &slots);
    if (time_ms != 0)
        report_plain(&executor->report,
                     "The data is complete up to %s.%03u UTC, by the source's clock.\n", date,
                     (unsigned)(time_ms % 1000));
    if (slots.len > 0)
        report_warning(&executor->report, "*** These slots may lack keys, or be older: %.*s\n",
                       BYTES_PRINTED(buffer_view(&slots)));
    buffer_deinit(&slots);
    struct json *json = executor_event(executor, "result");
    if (json == NULL) return;
    json_bool(json, "ok", status == CLUSTER_DONE);
    json_number(json, "status", status);
    json_number(json, "complete_until_ms", (int64_t)time_ms);
    slot_set_write_json(incomplete, "incomplete_slots", json);
    executor_event_end(executor);
    executor->has_result = true;
}

static int promote(struct executor *executor, struct site *site) {
    await_last_switchover(site);
    struct standby_epoch epoch = standby_epoch_of(site->epoch);
    struct slot_set incomplete;
    if (epoch.link == 0)
        return fail(executor, "The cluster at this address has never been a standby.", NULL);
    if (epoch.role == STANDBY_ACTIVE) {
        report_ok(&executor->report,
                  "[OK] This cluster is no standby, and takes writes. Nothing has changed.\n");
        return CLUSTER_DONE;
    }
    // The promotion overrides any step that a follower has taken in this link meanwhile.
    site->epoch = standby_epoch_number((struct standby_epoch){.link = epoch.link + 1}) - 1;
    if (!site_set_epoch(site, epoch_with_role(epoch, STANDBY_ACTIVE, 0)))
        return fail(executor, "The promotion was not confirmed. Run it again. ", site);
    int status = CLUSTER_DONE;
    uint64_t end_ms = deadline_ms(executor);
    while (site_read(site, "STATUS") && site->is_installing && clock_monotonic_ms() < end_ms &&
           !interrupt_is_requested())
        usleep(POLL_US);
    if (slot_set_is_empty(&site->unserved))
        report_ok(&executor->report,
                  "[OK] This cluster takes writes, and no follower can change it.\n");
    else
        status = fail(
            executor,
            "The cluster is promoted, but lacks nodes. Start those that --cluster check names: ",
            site);
    if (epoch.role == STANDBY_HANDING_OVER) return status; // The source has its own data.
    report_promotion(executor, status, find_complete(site, epoch.link, &incomplete), &incomplete);
    return status;
}

int executor_promote(struct executor *executor, size_t count, const struct bytes *words) {
    return with_standby(executor, count, words, promote);
}
