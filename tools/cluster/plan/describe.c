#include "tools/cluster/plan/describe.h"

void describe_node(const struct cluster_node *node, unsigned indent, struct report *report) {
    report_plain(report, "%*s%c: %s %s:%d\n", (int)indent, "", node->is_replica ? 'S' : 'M',
                 node->id, node->host, node->port);
    struct buffer runs = {0};
    slot_set_append_runs(&node->slots, true, &runs);
    report_plain(report, "%*s   slots:%.*s (%zu slots) %s\n", (int)indent, "",
                 BYTES_PRINTED(buffer_view(&runs)), slot_set_count(&node->slots), node->flags);
    buffer_deinit(&runs);
    if (node->is_replica) {
        report_plain(report, "%*s   replicates %s\n", (int)indent, "", node->primary_id);
    } else if (node->replica_count > 0) {
        report_plain(report, "%*s   %zu additional replica(s)\n", (int)indent, "",
                     node->replica_count);
    }
}

void describe_planned_replica(const struct cluster_node *node, struct report *report) {
    report_plain(report, "S: %s %s:%d\n   replicates %s\n", node->id, node->host, node->port,
                 node->primary_id);
}

void describe_key_count(const struct cluster_node *node, uint64_t key_count,
                        struct report *report) {
    report_plain(report, "%s:%d (%.8s...) -> %llu keys | %zu slots | %zu %s.\n", node->host,
                 node->port, node->id, (unsigned long long)key_count, slot_set_count(&node->slots),
                 node->replica_count, report->profile->replicas);
}

void describe_totals(size_t primary_count, uint64_t key_count, struct report *report) {
    report_ok(report, "[OK] %llu keys in %zu %s.\n", (unsigned long long)key_count, primary_count,
              report->profile->primaries);
    report_plain(report, "%.2f keys per slot on average.\n",
                 (double)key_count / (double)CLUSTER_SLOTS);
}

struct span {
    size_t low, high;
};

static void widen(struct span *span, size_t value, bool is_first) {
    if (is_first || value < span->low) span->low = value;
    if (value > span->high) span->high = value;
}

void describe_shape(const struct node_list *nodes, struct report *report) {
    size_t primaries = 0;
    size_t unreachable = 0;
    struct span slots = {0};
    struct span replicas = {0};
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        unreachable += !node->is_reachable;
        if (node->is_replica || (!node->is_reachable && slot_set_is_empty(&node->slots))) continue;
        widen(&slots, slot_set_count(&node->slots), primaries == 0);
        widen(&replicas, node->replica_count, primaries == 0);
        primaries++;
    }
    report_plain(report,
                 "%zu nodes, %zu unreachable. %zu shards, each with %zu to %zu slots and %zu to "
                 "%zu replicas. --verbose lists them.\n",
                 nodes->count, unreachable, primaries, slots.low, slots.high, replicas.low,
                 replicas.high);
}
