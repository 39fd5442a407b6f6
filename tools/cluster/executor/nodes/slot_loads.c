#include "tools/cluster/executor/nodes/slot_loads.h"

#include <stdio.h>
#include <string.h>

#include "server/base/mem.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/executor/nodes/slot_stats.h"

bool slot_loads_is_measure(const char *word) {
    return strcmp(word, "keys") == 0 || strcmp(word, "memory") == 0 || strcmp(word, "bytes") == 0 ||
           strcmp(word, "ops") == 0;
}

/* ORDERBY adds one metric to the reply. FULL would always measure memory, which delays clients. */
static bool add_metric(struct executor *executor, const char *metric, struct slot_stats *stats) {
    char command[80];
    snprintf(command, sizeof(command), "CLUSTER SLOT-STATS ORDERBY %s LIMIT %u", metric,
             CLUSTER_SLOTS);
    struct reply **replies = executor_ask_all(executor, ASK_PRIMARIES, command);
    bool is_known = true;
    for (size_t i = 0; i < executor->nodes.count && is_known; i++) {
        const struct cluster_node *node = executor->nodes.items[i];
        if (!node->is_replica && node->is_reachable)
            is_known = replies[i] != NULL && slot_stats_add(stats, replies[i]);
    }
    executor_free_replies(executor, replies);
    return is_known;
}

bool executor_try_read_memory(struct executor *executor, uint64_t out[CLUSTER_SLOTS]) {
    struct slot_stats *stats = mem_alloc_zero(sizeof(*stats));
    bool is_read = add_metric(executor, "memory-bytes", stats);
    if (is_read) memcpy(out, stats->memory, sizeof(stats->memory));
    mem_free(stats);
    return is_read;
}

static const char *read_counters(struct executor *executor, const char *measure,
                                 struct slot_stats *stats, uint64_t out[CLUSTER_SLOTS]) {
    if (!executor_load_slot_stats(executor, stats)) return NULL;
    if (strcmp(measure, "keys") == 0) {
        memcpy(out, stats->keys, sizeof(stats->keys));
        return "keys";
    }
    bool is_ops = strcmp(measure, "ops") == 0;
    if (is_ops && stats->lacks_traffic && add_metric(executor, "reads", stats) &&
        add_metric(executor, "writes", stats)) {
        for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
            out[slot] = stats->reads[slot] + stats->writes[slot];
        return "commands";
    }
    if (stats->has_traffic) {
        memcpy(out, is_ops ? stats->busy_us : stats->bytes, sizeof(stats->bytes));
        return is_ops ? "microseconds of commands" : "bytes of network traffic";
    }
    report_error(&executor->report,
                 "[ERR] The nodes don't count %s by slot (cluster-slot-stats-enabled)\n", measure);
    return NULL;
}

const char *executor_read_loads(struct executor *executor, const char *measure,
                                uint64_t out[CLUSTER_SLOTS]) {
    if (strcmp(measure, "memory") == 0) {
        if (executor_try_read_memory(executor, out)) return "bytes of memory";
        report_error(&executor->report,
                     "[ERR] Not all masters tell the memory of their slots. Go by keys instead.\n");
        return NULL;
    }
    struct slot_stats *stats = mem_alloc_zero(sizeof(*stats));
    const char *unit = read_counters(executor, measure, stats, out);
    mem_free(stats);
    return unit;
}
