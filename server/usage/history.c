/* Two earlier reports, so that growth is measured over the last half minute to two minutes. */
#include "server/usage/usage_internal.h"

enum { BASELINE_AGE_MS = 30000, SURVEY_PERIOD_MS = 60000 };

struct data_version data_version_read(const struct command_modules *modules) {
    struct dispatch_stats stats;
    dispatcher_stats(modules->dispatcher, &stats);
    struct data_version version = {.changes = stats.changes};
    DATABASES_EACH (modules->databases, db)
        version.keys += databases_key_count(modules->databases, db);
    return version;
}

void history_begin(struct history *history, struct data_version version, uint64_t now_ms) {
    history->newer = (struct baseline){
        .kind = version.keys == 0 ? BASELINE_EMPTY_START : BASELINE_NONE,
        .version = version,
        .taken_ms = now_ms,
        .valid_until_ms = now_ms,
    };
}

void history_deinit(struct history *history) {
    report_unref(history->older.report);
    report_unref(history->newer.report);
}

bool history_tick(struct history *history, struct data_version version, uint64_t now_ms) {
    struct baseline *newer = &history->newer;
    if (newer->kind == BASELINE_NONE || !data_version_equal(newer->version, version))
        return now_ms >= newer->valid_until_ms + SURVEY_PERIOD_MS;
    newer->valid_until_ms = now_ms;
    return false;
}

struct baseline history_choose(const struct history *history, struct data_version version,
                               uint64_t now_ms) {
    const struct baseline *newer = &history->newer;
    const struct baseline *older = &history->older;
    // Against the empty start every pattern has grown, so even a young survey is more useful.
    bool prefers_newer = older->kind == BASELINE_NONE ||
                         now_ms >= newer->taken_ms + BASELINE_AGE_MS ||
                         (!data_version_equal(newer->version, version) &&
                          (older->kind == BASELINE_EMPTY_START ||
                           now_ms >= older->valid_until_ms + UINT64_C(2) * SURVEY_PERIOD_MS));
    struct baseline chosen = prefers_newer ? *newer : *older;
    report_ref(chosen.report);
    return chosen;
}

struct report *history_add(struct history *history, struct report *report,
                           struct data_version version, uint64_t now_ms) {
    struct baseline *newer = &history->newer;
    if (report->skipped_slots > 0) return NULL; // The skipped keys would show as growth later.
    if (newer->kind == BASELINE_SURVEY && now_ms < newer->taken_ms + BASELINE_AGE_MS) return NULL;
    struct report *dropped = history->older.report;
    history->older = *newer;
    *newer = (struct baseline){BASELINE_SURVEY, report_ref(report), version, now_ms, now_ms};
    return dropped;
}
