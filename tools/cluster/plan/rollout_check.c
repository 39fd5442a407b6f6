#include "tools/cluster/plan/rollout_check.h"

#include <stdio.h>
#include <string.h>

#include "tools/cluster/plan/info_text.h"
#include "tools/cluster/plan/memory_balance.h"

#define LOADABLE_PERCENT 90 /* Of a container. The program and its buffers need the rest. */
#define REINSTALL "Keep the value, or restore a backup into a new cluster"

static const struct fixed_option {
    const char *name;
    const char *to; /* Only the change to this value can't roll. NULL: none can. */
    const char *advice;
} fixed_options[] = {
    {"tls-cluster", NULL, "plain and encrypted nodes can't talk to each other. " REINSTALL},
    {"tls-replication", NULL, "replicas would not reach their primaries. " REINSTALL},
    {"cluster-enabled", NULL, "each node would leave the cluster. " REINSTALL},
    {"cluster-config-file", NULL, "each node would lose its identity. " REINSTALL},
    {"cluster-unsharded-databases", NULL,
     "the nodes would disagree about the slots of keys. Empty those databases, force the change, "
     "and restart all nodes together"},
    {"appenddirname", NULL, "no node would find its data. " REINSTALL},
    {"appendfilename", NULL, "no node would find its data. " REINSTALL},
    {"cluster-shared-state", "no",
     "the others would switch it on again. Run CONFIG SET cluster-shared-state no at one node "
     "first"},
};

static bool says(struct bytes lines, const char *name, const char *wanted) {
    struct bytes value;
    return info_find(lines, name, &value) && bytes_equal_text(value, wanted);
}

static const char *host_of(const struct rollout_node *at) {
    return at->node->hostname[0] != '\0' ? at->node->hostname : at->node->host;
}

static bool has_slots(const struct rollout_node *at) {
    return !at->node->is_replica && !slot_set_is_empty(&at->node->slots);
}

static bool is_up(const struct rollout *rollout) {
    for (size_t i = 0; i < rollout->count; i++) {
        if (says(rollout->nodes[i].info, "cluster_state", "ok")) return true;
    }
    return false;
}

static bool is_restarted(const struct rollout *rollout, const struct rollout_node *at) {
    struct bytes path;
    if (at->position == ROLLOUT_LEAVES) return false;
    return rollout->revision == NULL || !info_find(at->options, "pidfile", &path) ||
           memmem(path.data, path.len, rollout->revision, strlen(rollout->revision)) == NULL;
}

/* ---- options ---- */

/* A value that some node has already is the way back from a rollout that got stuck. */
static bool check_option(const struct rollout *rollout, const struct fixed_option *option,
                         struct report *report) {
    struct bytes wanted;
    bool differs = false;
    if (!info_find(rollout->options, option->name, &wanted)) return true;
    if (option->to != NULL && !bytes_equal_text(wanted, option->to)) return true;
    for (size_t i = 0; i < rollout->count; i++) {
        struct bytes options = rollout->nodes[i].options;
        struct bytes value = BYTES_LITERAL(""); // In a version without the option.
        if (!info_find(options, option->name, &value) && (options.len == 0 || option->to != NULL))
            continue;
        if (bytes_equal(value, wanted)) return true;
        differs = true;
    }
    if (differs)
        report_error(report, "[ERR] %s can't become '%.*s' one node at a time: %s.\n", option->name,
                     BYTES_PRINTED(wanted), option->advice);
    return !differs;
}

static bool check_databases(const struct rollout *rollout, struct report *report) {
    uint64_t wanted = info_number(rollout->options, "cluster-databases");
    for (size_t i = 0; i < rollout->count && wanted > 0; i++) {
        const struct rollout_node *at = &rollout->nodes[i];
        uint64_t count = info_number(at->options, "cluster-databases");
        for (uint64_t db = wanted; db < count; db++) {
            char name[32];
            struct bytes keys;
            snprintf(name, sizeof(name), "db%llu", (unsigned long long)db);
            if (!info_find(at->info, name, &keys)) continue;
            report_error(report,
                         "[ERR] %s:%d has keys in %s and could not load them. Keep "
                         "cluster-databases, or empty that database first.\n",
                         host_of(at), at->node->port, name);
            return false;
        }
    }
    return true;
}

/* ---- memory ---- */

static double megabytes(uint64_t bytes) {
    return (double)bytes / (1 << 20);
}

static uint64_t data_bytes(const struct rollout_node *at) {
    uint64_t used = info_number(at->info, "used_memory");
    uint64_t uncounted = info_number(at->info, "mem_not_counted_for_evict");
    return used > uncounted ? used - uncounted : 0;
}

static uint64_t room_bytes(uint64_t container, uint64_t maxmemory) {
    uint64_t room = container > 0 ? container / 100 * LOADABLE_PERCENT : UINT64_MAX;
    return maxmemory > 0 && maxmemory < room ? maxmemory : room;
}

/* A cache may get a maxmemory below its data, but it evicts only after it has loaded all keys. */
static bool check_limit(const struct rollout *rollout, struct report *report) {
    struct bytes policy;
    bool evicts = info_find(rollout->options, "maxmemory-policy", &policy) &&
                  bytes_start_with(policy, "allkeys");
    uint64_t room = room_bytes(rollout->container_bytes, evicts ? 0 : rollout->maxmemory_bytes);
    for (size_t i = 0; i < rollout->count; i++) {
        const struct rollout_node *at = &rollout->nodes[i];
        uint64_t before = room_bytes(info_number(at->info, "container_memory_limit"),
                                     evicts ? 0 : info_number(at->info, "maxmemory"));
        // The same limit may differ a little by the rounding of pages and percentages.
        if (!is_restarted(rollout, at) || data_bytes(at) <= room || room >= before - before / 1000)
            continue;
        report_error(report,
                     "[ERR] %s:%d holds %.1f MB, and the new memory limit leaves room for %.1f MB. "
                     "Choose a higher limit, or first add shards or %s.\n",
                     host_of(at), at->node->port, megabytes(data_bytes(at)), megabytes(room),
                     evicts ? "lower only maxmemory" : "delete keys");
        return false;
    }
    return true;
}

/* By the new limits. The moves themselves are checked against the present ones. */
static bool check_room(const struct rollout *rollout, struct report *report) {
    uint64_t total = 0;
    size_t shard_count = 0;
    for (size_t i = 0; i < rollout->count; i++) {
        const struct rollout_node *at = &rollout->nodes[i];
        if (!has_slots(at)) continue;
        shard_count++;
        total += info_number(at->info, "used_memory_dataset");
    }
    uint64_t room =
        room_bytes(rollout->container_bytes, rollout->maxmemory_bytes) / 100 * MEMORY_FULL_PERCENT;
    uint64_t share = total / rollout->shard_count;
    if (shard_count <= rollout->shard_count || share <= room) return true;
    report_error(report,
                 "[ERR] The remaining shards have no room: each would hold about %.1f MB, and %.1f "
                 "MB fit. Raise the memory limit first, delete keys or keep more shards.\n",
                 megabytes(share), megabytes(room));
    return false;
}

/* ---- copies ---- */

static const char *shard_of(const struct cluster_node *node) {
    return node->is_replica ? node->primary_id : node->id;
}

/* The node that should take over from this primary and can't. NULL if the restart is safe, or if the
 * shard is meant to have one copy. */
static const struct rollout_node *find_missing_copy(const struct rollout *rollout,
                                                    const struct rollout_node *primary) {
    const struct rollout_node *missing = NULL;
    for (size_t i = 0; i < rollout->count; i++) {
        const struct rollout_node *at = &rollout->nodes[i];
        if (at == primary) continue;
        bool is_copy = strcmp(shard_of(at->node), primary->node->id) == 0;
        if (is_copy && at->node->is_reachable && at->node->facts.is_link_up) return NULL;
        // A primary that failed is listed without a shard until it returns.
        bool may_be_copy = !at->node->is_reachable && !at->node->is_replica && !has_slots(at);
        if (at->position == ROLLOUT_LEAVES || !(is_copy || may_be_copy)) continue;
        if (at->position < primary->position) {
            missing = at;
        } else if (is_copy) {
            return NULL; // The rollout replaces that copy first, and waits for it.
        }
    }
    return rollout->replica_count > 0 ? missing : NULL;
}

static bool check_copies(const struct rollout *rollout, struct report *report) {
    bool is_fine = true;
    for (size_t i = 0; i < rollout->count; i++) {
        const struct rollout_node *at = &rollout->nodes[i];
        if (!has_slots(at) || !at->node->is_reachable || !is_restarted(rollout, at)) continue;
        const struct rollout_node *missing = find_missing_copy(rollout, at);
        if (missing == NULL) continue;
        // More memory is the repair for a replica that is killed while it loads.
        uint64_t limit = info_number(at->info, "container_memory_limit");
        bool is_repair = limit > 0 && rollout->container_bytes > limit + limit / 1000;
        (is_repair ? report_warning : report_error)(
            report, "%s The change restarts %s:%d, the last copy of its shard: %s:%d %s. %s.\n",
            is_repair ? "***" : "[ERR]", host_of(at), at->node->port, host_of(missing),
            missing->node->port, missing->node->is_reachable ? "is not in sync" : "does not answer",
            is_repair ? "More memory may repair that node, so restart it first"
                      : "Bring that node back first");
        is_fine &= is_repair;
    }
    return is_fine;
}

/* ---- nodes that leave ---- */

bool rollout_removes_members(const struct rollout *rollout) {
    for (size_t i = 0; i < rollout->count; i++) {
        const struct rollout_node *at = &rollout->nodes[i];
        if (at->position == ROLLOUT_LEAVES && at->node->is_reachable) return true;
    }
    return false;
}

static bool check_leaving(const struct rollout *rollout, struct report *report) {
    bool removes = rollout_removes_members(rollout);
    bool has_answer = false;
    for (size_t i = 0; i < rollout->count; i++) {
        const struct rollout_node *at = &rollout->nodes[i];
        bool is_needed =
            at->position == ROLLOUT_LEAVES ? rollout->has_fewer_nodes && has_slots(at) : removes;
        has_answer |= at->node->is_reachable;
        if (at->node->is_reachable || !is_needed) continue;
        report_error(report,
                     "[ERR] The nodes that go can't be emptied: %s:%d does not answer. Repair the "
                     "cluster in its present shape first.\n",
                     host_of(at), at->node->port);
        return false;
    }
    if (has_answer || !rollout->has_fewer_nodes) return true;
    report_error(report, "[ERR] The nodes that go can't be emptied: no node answers. Start the "
                         "cluster in its present shape first.\n");
    return false;
}

bool rollout_check(const struct rollout *rollout, struct report *report) {
    bool is_fine = check_leaving(rollout, report);
    is_fine &= check_databases(rollout, report);
    is_fine &= check_limit(rollout, report);
    is_fine &= check_room(rollout, report);
    if (!is_up(rollout)) return is_fine; // The other rules only prevent an outage.
    for (size_t i = 0; i < ARRAY_COUNT(fixed_options); i++)
        is_fine &= check_option(rollout, &fixed_options[i], report);
    return check_copies(rollout, report) && is_fine;
}
