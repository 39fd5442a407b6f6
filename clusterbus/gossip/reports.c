/* Failure reports: which voters suspect a node (specification 4.2). */
#include <string.h>

#include "clusterbus/gossip/detector.h"
#include "server/base/mem.h"

/* `*out_at` is where the report is, or belongs. */
static bool find_report(const struct node *node, const struct node *reporter, uint32_t *out_at) {
    uint32_t low = 0;
    for (uint32_t high = node->report_count; low < high;) {
        uint32_t middle = (low + high) / 2;
        if (node->reports[middle].member < reporter->member)
            low = middle + 1;
        else
            high = middle;
    }
    *out_at = low;
    return low < node->report_count && node->reports[low].reporter == reporter;
}

bool reports_add(struct bus *bus, struct node *node, struct node *reporter, bool is_failure) {
    uint32_t at;
    bool is_new = !find_report(node, reporter, &at);
    if (is_new) {
        node->reports = array_reserve(node->reports, node->report_count, &node->report_cap,
                                      sizeof(*node->reports));
        memmove(node->reports + at + 1, node->reports + at,
                (node->report_count++ - at) * sizeof(*node->reports));
    }
    node->reports[at] =
        (struct failure_report){reporter, bus->now_ms, reporter->member, is_failure};
    return is_new;
}

static void truncate_reports(struct node *node, uint32_t count) {
    node->report_count = count;
    if (count > 0) return;
    mem_free(node->reports);
    node->reports = NULL;
    node->report_cap = 0;
}

bool reports_remove(struct node *node, const struct node *reporter) {
    uint32_t at;
    if (!find_report(node, reporter, &at)) return false;
    memmove(node->reports + at, node->reports + at + 1,
            (node->report_count - at - 1) * sizeof(*node->reports));
    truncate_reports(node, node->report_count - 1);
    return true;
}

/* A report counts for two node timeouts. A suspicion also ends when later gossip leaves it out. */
static bool is_valid(const struct bus *bus, const struct failure_report *report, uint64_t now_ms) {
    return report->time_ms >= now_ms - bus->config.node_timeout_ms * 2 &&
           (report->is_failure || report->time_ms >= report->reporter->liveness.gossip_ms);
}

void reports_prune(struct bus *bus, struct node *node) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < node->report_count; i++)
        if (is_valid(bus, &node->reports[i], bus->now_ms))
            node->reports[count++] = node->reports[i];
    truncate_reports(node, count);
}

/* The log's votes of this node and of the nodes that report that one. */
static uint32_t suspecting_weight(const struct bus *bus, const struct node *node) {
    uint32_t weight = bus->myself->log.vote_weight;
    for (uint32_t i = 0; i < node->report_count; i++)
        weight += node->reports[i].reporter->log.vote_weight;
    return weight;
}

/* It answers this node, or most voters. */
static bool may_be_alive(const struct bus *bus, const struct node *node) {
    return node_contact(bus, node) == CONTACT_RESPONSIVE ||
           (node_state(node) != NODE_FAILED &&
            suspecting_weight(bus, node) * 2 < bus->log.total_weight);
}

/* Its backers are the living nodes that don't report it. */
static bool is_backed(const struct bus *bus, const struct node *node) {
    uint32_t backers = 0;
    uint32_t at;
    FOR_EACH_OTHER_NODE (other, bus)
        backers += node_can_back(bus, other, node) && !find_report(node, other, &at) &&
                   may_be_alive(bus, other);
    return primary_keeps_role(bus, node, backers);
}

static bool reaches_most_voters(const struct bus *bus) {
    uint32_t weight = 0;
    FOR_EACH_NODE (node, bus)
        if (node->log.vote_weight > 0 && !node_is_down(bus, node)) weight += node->log.vote_weight;
    return weight > bus->log.total_weight / 2;
}

/* FAIL can stop the cluster, so it must not be declared of a primary that nobody will replace. */
enum quorum reports_find_quorum(const struct bus *bus, const struct node *node) {
    uint32_t primaries = node_is_voting(bus, bus->myself);
    for (uint32_t i = 0; i < node->report_count; i++)
        primaries += node_is_voting(bus, node->reports[i].reporter);
    if (suspecting_weight(bus, node) > bus->log.total_weight / 2)
        return is_backed(bus, node) ? QUORUM_NONE : QUORUM_FULL;
    if (primaries < primary_quorum(bus) || reaches_most_voters(bus)) return QUORUM_NONE;
    return bus->log.total_weight > 0 ? QUORUM_LOCAL : QUORUM_FULL;
}

bool bus_failure_report_count(const struct bus *bus, struct bytes id, struct bus_now now,
                              uint32_t *out_count) {
    struct node_id parsed;
    const struct node *node = node_id_parse(id, &parsed) ? node_find(bus, &parsed) : NULL;
    if (node == NULL) return false;
    *out_count = 0;
    for (uint32_t i = 0; i < node->report_count; i++)
        *out_count += is_valid(bus, &node->reports[i], now.mono_ms + BUS_TIME_BASE);
    return true;
}
