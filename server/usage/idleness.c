/* Marks the idle memory of a pattern as unknown if its keys can be read in a way that this node's
 * access clocks do not show. */
#include <math.h>

#include "server/base/minmax.h"
#include "server/dispatch/catalog_hooks.h"
#include "server/dispatch/stats/unseen_reads.h"
#include "server/index/schema/definitions.h"
#include "server/index/schema/schema.h"
#include "server/keyspace/memory_options.h"
#include "server/usage/usage_internal.h"

/* Under an LFU policy the clocks are counters, and under an LRM policy only writes move them. */
static bool do_clocks_show_reads(const struct command_modules *modules) {
    const struct memory_options *options = &modules->settings.types->memory;
    return !memory_is_lfu(options) && !memory_is_lrm(options);
}

static bool is_replica(const struct command_modules *modules) {
    return (dispatcher_admission(modules->dispatcher) & ADMISSION_REPLICA) != 0;
}

void idleness_follow_policy(struct usage *usage) {
    bool shows_reads = do_clocks_show_reads(usage->modules);
    if (shows_reads && usage->had_other_clocks) unseen_reads_note_gap(usage->modules->dispatcher);
    usage->had_other_clocks = !shows_reads;
}

void idleness_follow_role(const struct command_modules *modules) {
    if (!is_replica(modules) && data_version_read(modules).keys > 0)
        unseen_reads_note_gap(modules->dispatcher);
}

/* Whether a search index may contain keys of the pattern. Queries read the index, and often no key. */
static bool is_indexed(const struct command_modules *modules, const struct pattern *pattern) {
    if (modules->catalog_hooks == NULL) return false;
    uint8_t start[2 * KEY_SAMPLE_NAME_MAX + 1];
    ASSERT(pattern->glob.len <= sizeof(start));
    bool is_whole;
    size_t len = pattern_literal_prefix(pattern->glob, start, &is_whole);
    DEFINITIONS_EACH_INDEX (index, modules->catalog_hooks->view(modules->catalog)) {
        for (size_t i = 0; index->db == pattern->db && i < index->schema->prefix_count; i++) {
            const struct bytes prefix = index->schema->prefixes[i];
            size_t common = min_u64(len, prefix.len);
            if ((common == prefix.len || !is_whole) &&
                bytes_equal(bytes_of(start, common), bytes_part(prefix, 0, common)))
                return true;
        }
    }
    return false;
}

void idleness_qualify(const struct command_modules *modules, int64_t wall_ms,
                      struct report *report) {
    const struct dispatcher *dispatcher = modules->dispatcher;
    bool has_clocks = do_clocks_show_reads(modules);
    bool has_gap = unseen_reads_has_gap(dispatcher);
    bool is_filter_full = unseen_reads_are_many(dispatcher, wall_ms);
    report->replica_count = unseen_reads_replica_count(dispatcher);
    report->has_other_copies = report->replica_count > 0 || is_replica(modules);
    for (uint32_t i = 0; i < report->patterns.count; i++) {
        struct pattern *pattern = &report->patterns.items[i];
        double *idle = &pattern->usage.bytes_idle;
        // Further reads can't make a key idle that is in use.
        if (!has_clocks || is_filter_full ||
            (*idle > 0 && (has_gap || is_indexed(modules, pattern))))
            *idle = NAN;
    }
}
