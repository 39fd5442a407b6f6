/* archive: records a cluster or one server, so that any moment can be restored. */
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/number.h"
#include "tools/cluster/archive/archiver.h"
#include "tools/cluster/executor/nodes/entry.h"
#include "tools/cluster/verbs/verbs.h"

enum { DAY_MS = 24 * 3600 * 1000, KEPT_DAYS = 7, DAYS_MAX = 36500 };

/* Reads "7d", "12h", "30m" or "90s". Without a text it keeps `*out_ms`. */
static bool read_duration(struct executor *executor, const char *option, const char *text,
                          uint64_t *out_ms) {
    static const struct {
        char letter;
        unsigned ms;
    } units[] = {{'s', 1000}, {'m', 60 * 1000}, {'h', 3600 * 1000}, {'d', DAY_MS}};
    if (text == NULL) return true;
    size_t digits = sub_or_zero(strlen(text), 1);
    for (size_t i = 0; i < ARRAY_COUNT(units); i++) {
        uint64_t count;
        if (text[digits] != units[i].letter || !number_parse_u64(bytes_of(text, digits), &count) ||
            count == 0 || count > (uint64_t)DAYS_MAX * DAY_MS / units[i].ms)
            continue;
        *out_ms = count * units[i].ms;
        return true;
    }
    report_error(&executor->report,
                 "[ERR] %s takes a time from 1s to %dd, such as 7d, 12h or 30m, not '%s'.\n",
                 option, DAYS_MAX, text);
    return false;
}

int executor_archive(struct executor *executor, size_t count, const struct bytes *words) {
    const struct cluster_options *given = &executor->context->options;
    struct archiver_options options = {.keep_ms = (uint64_t)KEPT_DAYS * DAY_MS,
                                       .wait_ms = (uint64_t)given->wait_seconds * 1000,
                                       .copy_command = given->copy_command};
    if (executor_entry_address(executor, 1, words, &options.source) == 0 ||
        !read_duration(executor, "--cluster-keep", given->keep, &options.keep_ms))
        return CLUSTER_FAILED;
    options.base_every_ms = min_u64(options.keep_ms, DAY_MS);
    if (!read_duration(executor, "--cluster-base-every", given->base_every, &options.base_every_ms))
        return CLUSTER_FAILED;
    char *folder = bytes_copy_text(words[count - 1]);
    options.folder = folder;
    bool is_done = archiver_run(executor, &options);
    mem_free(folder);
    return is_done ? CLUSTER_DONE : CLUSTER_FAILED;
}
