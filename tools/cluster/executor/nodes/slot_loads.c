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
static MUST_USE enum query_status add_metric(struct executor *executor, const char *metric,
                                             struct slot_stats *stats, struct buffer *why) {
    char command[80];
    snprintf(command, sizeof(command), "CLUSTER SLOT-STATS ORDERBY %s LIMIT %u", metric,
             CLUSTER_SLOTS);
    struct reply **replies = executor_ask_all(executor, ASK_PRIMARIES, command);
    enum query_status status = QUERY_OK;
    for (size_t i = 0; i < executor->nodes.count && status == QUERY_OK; i++) {
        const struct member *member = &executor->members[i];
        const struct reply *reply = replies[i];
        if (member->node->is_replica || !member->node->is_reachable) continue;
        if (reply != NULL && slot_stats_add(stats, reply)) continue;
        status = reply == NULL ? QUERY_NO_REPLY
                 : reply->kind != REPLY_ERROR || bytes_start_with(reply->text, "ERR ")
                     ? QUERY_ABSENT
                     : QUERY_REFUSED;
        if (status != QUERY_ABSENT)
            buffer_append_format(why, "CLUSTER SLOT-STATS failed at %s:%d: %s", member->node->host,
                                 member->node->port, query_failure_text(member->client, reply));
    }
    executor_free_replies(executor, replies);
    return status;
}

enum query_status executor_try_read_memory(struct executor *executor, uint64_t out[CLUSTER_SLOTS],
                                           struct buffer *why) {
    struct slot_stats *stats = mem_alloc_zero(sizeof(*stats));
    enum query_status status = add_metric(executor, "memory-bytes", stats, why);
    if (status == QUERY_OK) memcpy(out, stats->memory, sizeof(stats->memory));
    mem_free(stats);
    return status;
}

/* Frees `why`. Always NULL. */
static const char *report_failure(struct executor *executor, struct buffer *why) {
    report_error(&executor->report, "[ERR] %.*s\n", BYTES_PRINTED(buffer_view(why)));
    buffer_deinit(why);
    return NULL;
}

static const char *read_counters(struct executor *executor, const char *measure,
                                 struct slot_stats *stats, uint64_t out[CLUSTER_SLOTS]) {
    if (!executor_load_slot_stats(executor, stats)) return NULL;
    if (strcmp(measure, "keys") == 0) {
        memcpy(out, stats->keys, sizeof(stats->keys));
        return "keys";
    }
    bool is_ops = strcmp(measure, "ops") == 0;
    struct buffer why = {0};
    if (is_ops && stats->lacks_traffic && add_metric(executor, "reads", stats, &why) == QUERY_OK &&
        add_metric(executor, "writes", stats, &why) == QUERY_OK) {
        for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++)
            out[slot] = stats->reads[slot] + stats->writes[slot];
        return "commands";
    }
    if (why.len > 0) return report_failure(executor, &why);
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
        struct buffer why = {0};
        enum query_status status = executor_try_read_memory(executor, out, &why);
        if (status == QUERY_OK) return "bytes of memory";
        if (status != QUERY_ABSENT) return report_failure(executor, &why);
        report_error(&executor->report,
                     "[ERR] Not all masters tell the memory of their slots. Go by keys instead.\n");
        return NULL;
    }
    struct slot_stats *stats = mem_alloc_zero(sizeof(*stats));
    const char *unit = read_counters(executor, measure, stats, out);
    mem_free(stats);
    return unit;
}
