#include "tools/cluster/plan/findings.h"

#include <stdlib.h>
#include <string.h>

#include "server/base/mem.h"
#include "server/base/releases.h"
#include "tools/cluster/plan/node_readiness.h"
#include "tools/cluster/plan/peer_faults.h"
#include "tools/cluster/plan/plain_clients.h"
#include "tools/cluster/plan/primary_spread.h"

#define DIAL_HINT "let the nodes reach each other's client ports, and check masterauth and TLS"
#define HOSTNAME_HINT                                                                              \
    "set cluster-announce-hostname there, or cluster-preferred-endpoint-type ip on all nodes"

static const struct {
    const char *name;
    const char *hint; /* What to do about it. */
} codes[] = {
    [FINDING_DISAGREE] = {"disagree", "wait some seconds, then run fix"},
    [FINDING_OPEN_SLOT] = {"open-slot", "run fix"},
    [FINDING_UNCOVERED] = {"uncovered", "bring its owner back, or run fix"},
    [FINDING_MULTIPLE_OWNERS] = {"multiple-owners",
                                 "run fix with --cluster-search-multiple-owners"},
    [FINDING_KEYS_OUTSIDE_OWNER] = {"keys-outside-owner",
                                    "run fix with --cluster-search-multiple-owners"},
    [FINDING_WRITES_LACK_DISK] = {"writes-lack-disk", "see the log of the node, and mend its disk"},
    [FINDING_WRITES_LACK_REPLICAS] = {"writes-lack-replicas",
                                      "bring its replicas back, or add some with add-node"},
    [FINDING_AWAITS_REPLICA] = {"awaits-replica",
                                "start its replica, or send it the command in the text"},
    [FINDING_AWAITS_PRIMARY] = {"awaits-primary",
                                "start its primary, or send it the command in the text"},
    [FINDING_NOT_SERVING] =
        {"not-serving",
         "bring the missing nodes back, and check that the cluster bus port is reachable"},
    [FINDING_NO_LEADER] =
        {"no-leader", "bring its voters back; if they are lost, run CLUSTER FAILOVER TAKEOVER"},
    [FINDING_LOG_ENDED] = {"log-ended",
                           "stop any process that runs from a copy of a node's directory"},
    [FINDING_DUPLICATE_ID] = {"duplicate-id", "stop the process that runs from the copy"},
    [FINDING_CANNOT_DIAL] = {"cannot-dial", DIAL_HINT},
    [FINDING_NO_HOSTNAME] = {"no-hostname", HOSTNAME_HINT},
    [FINDING_UNREACHABLE] = {"unreachable", "start the node, or remove it with del-node"},
    [FINDING_HANDSHAKE] = {"handshake", "check that the cluster bus port is reachable"},
    [FINDING_CLUSTER_DOWN] = {"cluster-down", "see the other findings"},
    [FINDING_STRAY_KEYS] = {"stray-keys",
                            "run fix with --cluster-search-multiple-owners to keep them, or "
                            "CLUSTER TRIMSLOTS at the node to delete them"},
    [FINDING_NO_REPLICA] = {"no-replica", "add a replica with add-node"},
    [FINDING_UNKNOWN_PRIMARY] = {"unknown-master", "let it replicate a primary that is there"},
    [FINDING_LINK_DOWN] = {"link-down", "see the log of the replica"},
    [FINDING_AFFINITY] = {"affinity", "let it replicate a primary in another place"},
    [FINDING_EPOCH_COLLISION] = {"epoch-collision", "nodes mend that themselves within seconds"},
    [FINDING_VERSION_MIX] = {"version-mix", "finish the upgrade"},
    [FINDING_SINGLE_POINT] =
        {"single-point-of-failure",
         "spread the primaries, and the nodes of each shard, over three or more machines or zones"},
    [FINDING_UNEVEN_PRIMARIES] = {"uneven-primaries",
                                  "run rebalance with --cluster-spread-primaries"},
    [FINDING_NOT_READY] = {"not-ready", "run wait before you stop a node of its shard"},
    [FINDING_CANNOT_DIAL_UNUSED] = {"cannot-dial", DIAL_HINT},
    [FINDING_OPEN_BUS] = {"open-bus", "set cluster-secret or tls-cluster on all nodes"},
    [FINDING_ANY_CERTIFICATE] = {"any-certificate",
                                 "set tls-expected-peer-name or cluster-secret on all nodes"},
    [FINDING_TLS_TRANSITION] = {"tls-transition",
                                "complete the switch, and set tls-transition no on all nodes"},
    [FINDING_STEMMER_MIX] = {"stemmer-mix", "install the same package or libstemmer on all nodes"},
    [FINDING_OLD_VERSION] = {"unsupported-version", "upgrade it through each later version"},
    [FINDING_NO_HOSTNAME_UNUSED] = {"no-hostname", HOSTNAME_HINT},
    [FINDING_WORSE_PRIORITY] = {"worse-priority", "run rebalance with --cluster-spread-primaries"},
    [FINDING_CUT_LINK] = {"cut-link", "check the network and the firewall between the two nodes"},
    [FINDING_LATE_NODE] = {"late-node",
                           "check its machine's load, and its network for lost packets"},
    [FINDING_SLOW_REPLICA] = {"slow-replica", "check its machine, its network and its slow log"},
    [FINDING_UNCHECKED] = {"unchecked", "run check as a user with all rights"},
};

/* ---- the list ---- */

/* The pointer holds until the next call. */
static struct finding *add(struct findings *findings, enum finding_code code) {
    if (findings->count == findings->cap) {
        findings->cap = findings->cap == 0 ? 8 : findings->cap * 2;
        findings->items = mem_realloc(findings->items, findings->cap * sizeof(*findings->items));
    }
    struct finding *finding = &findings->items[findings->count++];
    *finding = (struct finding){.code = code};
    return finding;
}

static void add_node(struct finding *finding, const struct cluster_node *node) {
    finding->nodes = mem_realloc(finding->nodes, (finding->node_count + 1) * sizeof(node));
    finding->nodes[finding->node_count++] = node;
}

/* A finding about a node and, unless that is NULL, another. */
static void add_about(struct findings *findings, enum finding_code code,
                      const struct cluster_node *node, const struct cluster_node *other) {
    struct finding *finding = add(findings, code);
    add_node(finding, node);
    if (other != NULL) add_node(finding, other);
}

static bool is_about_same_nodes(const struct finding *a, const struct finding *b) {
    return a->code == b->code && a->node_count == b->node_count &&
           a->migrating_count == b->migrating_count &&
           (a->node_count == 0 ||
            memcmp(a->nodes, b->nodes, a->node_count * sizeof(struct cluster_node *)) == 0);
}

/* Slots that follow each other mostly have the same trouble: they share one finding. */
static void merge_last(struct findings *findings) {
    if (findings->count < 2) return;
    struct finding *last = &findings->items[findings->count - 1];
    struct finding *before = last - 1;
    if (!is_about_same_nodes(before, last)) return;
    slot_set_add_all(&before->slots, &last->slots);
    mem_free(last->nodes);
    findings->count--;
}

void findings_deinit(struct findings *findings) {
    for (size_t i = 0; i < findings->count; i++)
        mem_free(findings->items[i].nodes);
    mem_free(findings->items);
    *findings = (struct findings){0};
}

/* ---- what fails the check ---- */

static bool is_reachable_primary(const struct cluster_node *node) {
    return node->is_reachable && !node->is_replica;
}

/* Reads `id:range,range|id:...`: the owner of each slot, as a pointer to the id. */
static void read_owners(const char *signature, const char **owners) {
    memset(owners, 0, CLUSTER_SLOTS * sizeof(*owners));
    for (const char *id = signature; *id != 0;) {
        const char *at = id + strcspn(id, ":|");
        while (*at == ':' || *at == ',') {
            char *end;
            unsigned long first = strtoul(at + 1, &end, 10);
            unsigned long last = *end == '-' ? strtoul(end + 1, &end, 10) : first;
            for (unsigned long slot = first; slot <= last && slot < CLUSTER_SLOTS; slot++)
                owners[slot] = id;
            at = end;
        }
        id = at + strcspn(at, "|");
        if (*id == '|') id++;
    }
}

static bool is_same_owner(const char *a, const char *b) {
    if (a == NULL || b == NULL) return a == b;
    size_t len = strcspn(a, ":");
    return strncmp(a, b, len) == 0 && b[len] == ':';
}

/* Compares each node's view with that of the first. */
static void find_disagreement(const struct node_list *nodes, struct findings *out) {
    const struct cluster_node *first = NULL;
    const char **wanted = mem_alloc(2 * CLUSTER_SLOTS * sizeof(*wanted));
    const char **owners = wanted + CLUSTER_SLOTS;
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (!node->is_reachable || node->signature == NULL) continue;
        if (first == NULL) {
            first = node;
            read_owners(first->signature, wanted);
        }
        if (strcmp(first->signature, node->signature) == 0) continue;
        read_owners(node->signature, owners);
        add_about(out, FINDING_DISAGREE, first, node);
        for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
            if (is_same_owner(wanted[slot], owners[slot])) continue;
            slot_set_add(&out->items[out->count - 1].slots, slot);
        }
    }
    mem_free(wanted);
}

/* One node's mark on one slot. */
struct mark {
    uint16_t slot;
    bool is_importing;
    size_t node_index;
};

static int compare_marks(const void *a, const void *b) {
    const struct mark *left = a;
    const struct mark *right = b;
    if (left->slot != right->slot) return left->slot < right->slot ? -1 : 1;
    if (left->is_importing != right->is_importing) return left->is_importing ? 1 : -1;
    return (left->node_index > right->node_index) - (left->node_index < right->node_index);
}

static size_t read_marks(const struct open_slots *open, bool is_importing, size_t node_index,
                         struct mark *out) {
    for (size_t i = 0; i < open->count; i++)
        out[i] = (struct mark){open->items[i].slot, is_importing, node_index};
    return open->count;
}

static void find_open_slots(const struct node_list *nodes, struct findings *out) {
    size_t cap = 0;
    for (size_t i = 0; i < nodes->count; i++)
        cap += nodes->items[i]->migrating.count + nodes->items[i]->importing.count;
    struct mark *marks = mem_alloc((cap + 1) * sizeof(*marks));
    size_t count = 0;
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (!node->is_reachable) continue;
        count += read_marks(&node->migrating, false, i, marks + count);
        count += read_marks(&node->importing, true, i, marks + count);
    }
    qsort(marks, count, sizeof(*marks), compare_marks);
    for (size_t i = 0; i < count;) {
        struct finding *finding = add(out, FINDING_OPEN_SLOT);
        unsigned slot = marks[i].slot;
        slot_set_add(&finding->slots, slot);
        for (; i < count && marks[i].slot == slot; i++) {
            add_node(finding, nodes->items[marks[i].node_index]);
            if (!marks[i].is_importing) finding->migrating_count++;
        }
        merge_last(out);
    }
    mem_free(marks);
}

static void find_uncovered(const struct node_list *nodes, struct findings *out) {
    struct slot_set covered = {0};
    for (size_t i = 0; i < nodes->count; i++) {
        if (is_reachable_primary(nodes->items[i])) {
            slot_set_add_all(&covered, &nodes->items[i]->slots);
        }
    }
    if (slot_set_count(&covered) == CLUSTER_SLOTS) return;
    struct finding *finding = add(out, FINDING_UNCOVERED);
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        if (!slot_set_has(&covered, slot)) slot_set_add(&finding->slots, slot);
    }
}

/* A node counts as an owner if it claims the slot or has keys of it. */
static void find_multiple_owners(const struct node_list *nodes, enum finding_code code,
                                 struct findings *out) {
    for (unsigned slot = 0; slot < CLUSTER_SLOTS; slot++) {
        size_t claim_count = 0;
        size_t owner_count = 0;
        for (size_t i = 0; i < nodes->count; i++) {
            const struct cluster_node *node = nodes->items[i];
            if (!is_reachable_primary(node)) continue;
            bool is_claimed = slot_set_has(&node->slots, slot);
            claim_count += is_claimed;
            owner_count += is_claimed || cluster_node_key_count(node, slot) > 0;
        }
        if (owner_count < 2 || (claim_count >= 2) != (code == FINDING_MULTIPLE_OWNERS)) continue;
        struct finding *finding = add(out, code);
        slot_set_add(&finding->slots, slot);
        for (size_t i = 0; i < nodes->count; i++) {
            const struct cluster_node *node = nodes->items[i];
            if (!is_reachable_primary(node)) continue;
            if (slot_set_has(&node->slots, slot) || cluster_node_key_count(node, slot) > 0) {
                add_node(finding, node);
            }
        }
        merge_last(out);
    }
}

static bool lacks_disk(const struct cluster_node *node) {
    return node->facts.writes.lacks_disk && !slot_set_is_empty(&node->slots);
}

static bool lacks_replicas(const struct cluster_node *node) {
    return node->facts.writes.lacks_replicas && !slot_set_is_empty(&node->slots);
}

static bool awaits_replica(const struct cluster_node *node) {
    return node->facts.awaits_replica;
}

static bool is_down(const struct cluster_node *node) {
    return node->facts.is_known && !node->facts.is_cluster_up;
}

/* Left out where another finding has the cause. */
static void find_not_serving(const struct node_list *nodes, struct findings *out) {
    struct finding *finding = NULL;
    if (findings_count(out, FINDING_UNCOVERED) > 0) return;
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (!is_down(node) || awaits_replica(node) || slot_set_is_empty(&node->slots)) continue;
        if (finding == NULL) finding = add(out, FINDING_NOT_SERVING);
        add_node(finding, node);
        slot_set_add_all(&finding->slots, &node->slots);
    }
}

/* The voters notice a lost leader long before the others, so their word counts if one answers. */
static bool lacks_leader(const struct node_list *nodes) {
    bool has_log = false;
    bool has_voter = false;
    bool is_leader_known = false;
    for (size_t i = 0; i < nodes->count; i++) {
        const struct log_facts *log = &nodes->items[i]->facts.log;
        if (!nodes->items[i]->is_reachable) continue;
        if (log->vote_weight > 0 && log->has_leader) return false;
        has_log |= log->is_in_force;
        has_voter |= log->vote_weight > 0;
        is_leader_known |= log->has_leader;
    }
    return has_log && (has_voter || !is_leader_known);
}

static bool lacks_majority(const struct node_list *nodes, const struct cluster_node *replica) {
    if (replica->facts.log.is_in_force) return lacks_leader(nodes);
    size_t voter_count = 0;
    size_t reachable_count = 0;
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (node->is_replica || slot_set_is_empty(&node->slots)) continue;
        voter_count++;
        reachable_count += node->is_reachable;
    }
    return reachable_count * 2 <= voter_count;
}

/* Without a majority no replica can win, so waiting does not help. */
static void find_waiting_primaries(const struct node_list *nodes, struct findings *out) {
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *primary = nodes->items[i];
        const struct cluster_node *best = NULL;
        if (!awaits_replica(primary)) continue;
        for (size_t k = 0; k < nodes->count; k++) {
            const struct cluster_node *node = nodes->items[k];
            if (node->is_reachable && strcmp(node->primary_id, primary->id) == 0 &&
                (best == NULL || node->process.repl_offset > best->process.repl_offset))
                best = node;
        }
        add_about(out, FINDING_AWAITS_REPLICA, primary, best);
        out->items[out->count - 1].lacks_majority = lacks_majority(nodes, primary);
    }
}

static void find_waiting_replicas(const struct node_list *nodes, struct findings *out) {
    struct slot_set uncovered = findings_slots(out, FINDING_UNCOVERED);
    for (size_t i = 0; i < nodes->count && !slot_set_is_empty(&uncovered); i++) {
        const struct cluster_node *node = nodes->items[i];
        if (!node->is_reachable || !node->is_replica) continue;
        const struct cluster_node *primary = node_list_find(nodes, node->primary_id);
        if (primary == NULL || primary->is_reachable || slot_set_is_empty(&primary->slots) ||
            !slot_set_has(&uncovered, slot_set_first(&primary->slots)))
            continue;
        add_about(out, FINDING_AWAITS_PRIMARY, node, primary);
        out->items[out->count - 1].slots = primary->slots;
        out->items[out->count - 1].lacks_majority = lacks_majority(nodes, node);
    }
}

/* ---- warnings ---- */

static bool is_unreachable(const struct cluster_node *node) {
    return !node->is_reachable && !node->is_in_handshake;
}

static bool is_in_handshake(const struct cluster_node *node) {
    return node->is_in_handshake;
}

static bool has_strays(const struct cluster_node *node) {
    return node->facts.is_known && !node->is_replica && node->facts.stray_key_count > 0;
}

static bool has_broken_link(const struct cluster_node *node) {
    return node->is_replica && readiness_has(node->process.readiness, UNREADY_LINK_DOWN);
}

static bool cannot_dial(const struct cluster_node *node) {
    return node->dial_failure != NULL && node->needs_dialling;
}

static bool cannot_dial_unused(const struct cluster_node *node) {
    return node->dial_failure != NULL && !node->needs_dialling;
}

static bool is_not_ready(const struct cluster_node *node) {
    return node->is_reachable && node->process.is_known && !node_is_ready(node);
}

static void find_nodes(const struct node_list *nodes, enum finding_code code,
                       bool (*is_found)(const struct cluster_node *node), struct findings *out) {
    for (size_t i = 0; i < nodes->count; i++) {
        if (is_found(nodes->items[i])) add_about(out, code, nodes->items[i], NULL);
    }
}

static size_t count_live_replicas(const struct node_list *nodes,
                                  const struct cluster_node *primary) {
    size_t count = 0;
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        count +=
            node->is_reachable && node->is_replica && strcmp(node->primary_id, primary->id) == 0;
    }
    return count;
}

static void find_lonely_primaries(const struct node_list *nodes, size_t wanted,
                                  struct findings *out) {
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (!is_reachable_primary(node) || slot_set_count(&node->slots) == 0) continue;
        if (count_live_replicas(nodes, node) >= (wanted == 0 ? 1 : wanted)) continue;
        add_about(out, FINDING_NO_REPLICA, node, NULL);
    }
}

/* Where the node runs: what fails together. */
static const char *place_of(const struct cluster_node *node) {
    return node->zone[0] != 0 ? node->zone : node->host;
}

static void find_misplaced_replicas(const struct node_list *nodes, struct findings *out) {
    bool has_places = false; /* Where there is a single one, no replica can be placed better. */
    for (size_t i = 1; i < nodes->count; i++)
        has_places |= strcmp(place_of(nodes->items[i]), place_of(nodes->items[0])) != 0;
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (!node->is_replica || !node->is_reachable) continue;
        const struct cluster_node *primary = node_list_find(nodes, node->primary_id);
        if (primary == NULL) {
            add_about(out, FINDING_UNKNOWN_PRIMARY, node, NULL);
        } else if (has_places && strcmp(place_of(primary), place_of(node)) == 0) {
            add_about(out, FINDING_AFFINITY, node, primary);
        }
    }
}

static int compare_epochs(const void *a, const void *b) {
    const struct cluster_node *left = *(const struct cluster_node *const *)a;
    const struct cluster_node *right = *(const struct cluster_node *const *)b;
    if (left->config_epoch != right->config_epoch) {
        return left->config_epoch < right->config_epoch ? -1 : 1;
    }
    return strcmp(left->id, right->id);
}

static void find_epoch_collisions(const struct node_list *nodes, struct findings *out) {
    const struct cluster_node **sorted = mem_alloc((nodes->count + 1) * sizeof(*sorted));
    size_t count = 0;
    for (size_t i = 0; i < nodes->count; i++) {
        if (is_reachable_primary(nodes->items[i])) sorted[count++] = nodes->items[i];
    }
    qsort(sorted, count, sizeof(*sorted), compare_epochs);
    for (size_t i = 1; i < count; i++) {
        if (sorted[i - 1]->config_epoch != sorted[i]->config_epoch) continue;
        add_about(out, FINDING_EPOCH_COLLISION, sorted[i - 1], sorted[i]);
    }
    mem_free(sorted);
}

static const char *version_of(const struct cluster_node *node) {
    return node->facts.version;
}

static bool runs_old_version(const struct cluster_node *node) {
    const struct bytes text = bytes_of_text(node->facts.version);
    return bytes_start_with(text, "dunlin ") &&
           version_is_unsupported(bytes_from(text, strlen("dunlin ")));
}

static const char *stemmer_of(const struct cluster_node *node) {
    return node->facts.stemmer;
}

/* Finds the nodes that differ from the first one. A node with an empty text does not count. */
static void find_mix(const struct node_list *nodes, enum finding_code code,
                     const char *(*text_of)(const struct cluster_node *), struct findings *out) {
    const struct cluster_node *first = NULL;
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        if (text_of(node)[0] == 0) continue;
        if (first == NULL) first = node;
        if (strcmp(text_of(first), text_of(node)) != 0) add_about(out, code, first, node);
    }
}

static bool is_first_in(struct failure_domain domain, const struct node_list *nodes, size_t index) {
    for (size_t i = 0; i <= index; i++)
        if (domain_has(domain, nodes->items[i])) return i == index;
    return false;
}

static void find_single_points(const struct node_list *nodes, enum domain_kind kind,
                               struct findings *out) {
    for (size_t i = 0; i < nodes->count; i++) {
        struct failure_domain domain = domain_of_node(nodes->items[i], kind);
        if (!is_first_in(domain, nodes, i)) continue;
        enum domain_loss loss = domain_judge_loss(domain, nodes);
        if (loss == DOMAIN_LOSS_NONE) continue;
        struct finding *finding = add(out, FINDING_SINGLE_POINT);
        finding->domain = domain;
        finding->loss = loss;
        for (size_t k = i; k < nodes->count; k++)
            if (domain_has(domain, nodes->items[k])) add_node(finding, nodes->items[k]);
    }
}

static bool is_for_priority(const struct step *failover) {
    return failover->node->priority < failover->other->priority;
}

static void find_uneven_primaries(const struct node_list *nodes, struct findings *out) {
    struct plan plan = {0};
    struct finding *finding = NULL;
    spread_plan_primaries(nodes, &plan);
    for (size_t i = 0; i < plan.count; i++) {
        if (is_for_priority(&plan.items[i])) continue;
        if (finding == NULL) finding = add(out, FINDING_UNEVEN_PRIMARIES);
        add_node(finding, plan.items[i].node);
    }
    for (size_t i = 0; i < plan.count; i++)
        if (is_for_priority(&plan.items[i]))
            add_about(out, FINDING_WORSE_PRIORITY, plan.items[i].other, plan.items[i].node);
    plan_deinit(&plan);
}

static void find_missing_hostnames(const struct node_list *nodes, enum finding_code code,
                                   struct findings *out) {
    const struct cluster_node *redirecting = NULL;
    for (size_t i = 0; i < nodes->count && redirecting == NULL; i++)
        if (nodes->items[i]->prefers_hostnames) redirecting = nodes->items[i];
    for (size_t i = 0; i < nodes->count && redirecting != NULL; i++) {
        const struct cluster_node *node = nodes->items[i];
        bool has_slots = !node->is_replica && !slot_set_is_empty(&node->slots);
        if (node->is_reachable && node->hostname[0] == 0 &&
            has_slots == (code == FINDING_NO_HOSTNAME))
            add_about(out, code, node, redirecting);
    }
}

static bool is_unchecked(const struct cluster_node *node) {
    return node->unchecked != 0;
}

static bool has_open_bus(const struct cluster_node *node) {
    return node->has_open_bus;
}

static bool admits_any_certificate(const struct cluster_node *node) {
    return node->admits_any_certificate;
}

static bool is_in_tls_transition(const struct cluster_node *node) {
    return node->facts.is_in_tls_transition;
}

/* As find_nodes, but all nodes share one finding. */
static void find_group(const struct node_list *nodes, enum finding_code code,
                       bool (*is_affected)(const struct cluster_node *), struct findings *out) {
    struct finding *finding = NULL;
    for (size_t i = 0; i < nodes->count; i++) {
        if (!is_affected(nodes->items[i])) continue;
        if (finding == NULL) finding = add(out, code);
        add_node(finding, nodes->items[i]);
    }
}

static bool has_lost_log(const struct cluster_node *node) {
    return node->facts.has_lost_log;
}

/* The tool finds the second process only while the members list different addresses for the ID. */
static void find_duplicates(const struct node_list *nodes, struct findings *out) {
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        bool has_copy = node->facts.copy_port != 0;
        for (size_t k = 0; k < nodes->count && !has_copy; k++)
            has_copy = peer_faults_has(nodes->items[k], node, PEER_DUPLICATED);
        if (has_copy) add_about(out, FINDING_DUPLICATE_ID, node, NULL);
    }
}

/* A link that both of its nodes report is one finding. */
static void find_cut_links(const struct node_list *nodes, struct findings *out) {
    for (size_t i = 0; i < nodes->count; i++) {
        const struct cluster_node *node = nodes->items[i];
        for (size_t k = 0; node->facts.peers.count > 0 && k < nodes->count; k++) {
            const struct cluster_node *peer = nodes->items[k];
            if (!peer_faults_has(node, peer, PEER_UNREACHABLE) ||
                (k < i && peer_faults_has(peer, node, PEER_UNREACHABLE)))
                continue;
            add_about(out, FINDING_CUT_LINK, node, peer);
            const struct cluster_node *common = peer_faults_find_common(nodes, node, peer);
            if (common != NULL) add_node(&out->items[out->count - 1], common);
        }
    }
}

/* One finding for each node that others report, followed by those others. */
static void find_reported(const struct node_list *nodes, enum finding_code code,
                          enum peer_fault_kind kind, struct findings *out) {
    for (size_t i = 0; i < nodes->count; i++) {
        size_t count = out->count;
        for (size_t k = 0; k < nodes->count; k++) {
            if (!peer_faults_has(nodes->items[k], nodes->items[i], kind)) continue;
            if (out->count == count) add_about(out, code, nodes->items[i], NULL);
            add_node(&out->items[count], nodes->items[k]);
        }
    }
}

static void find_extra(const struct node_list *nodes, const struct finding_options *options,
                       struct findings *out) {
    find_nodes(nodes, FINDING_UNREACHABLE, is_unreachable, out);
    find_nodes(nodes, FINDING_HANDSHAKE, is_in_handshake, out);
    find_nodes(nodes, FINDING_CLUSTER_DOWN, is_down, out);
    find_nodes(nodes, FINDING_STRAY_KEYS, has_strays, out);
    find_lonely_primaries(nodes, options->wanted_replicas, out);
    find_misplaced_replicas(nodes, out);
    find_nodes(nodes, FINDING_LINK_DOWN, has_broken_link, out);
    find_epoch_collisions(nodes, out);
    find_mix(nodes, FINDING_VERSION_MIX, version_of, out);
}

void findings_collect(const struct node_list *nodes, const struct finding_options *options,
                      struct findings *out) {
    *out = (struct findings){0};
    find_disagreement(nodes, out);
    find_open_slots(nodes, out);
    find_uncovered(nodes, out);
    if (options->searches_owners) {
        find_multiple_owners(nodes, FINDING_MULTIPLE_OWNERS, out);
        find_multiple_owners(nodes, FINDING_KEYS_OUTSIDE_OWNER, out);
    }
    if (options->searches_writes) {
        find_nodes(nodes, FINDING_WRITES_LACK_DISK, lacks_disk, out);
        find_nodes(nodes, FINDING_WRITES_LACK_REPLICAS, lacks_replicas, out);
    }
    if (options->searches_outage) {
        find_waiting_primaries(nodes, out);
        find_waiting_replicas(nodes, out);
        find_not_serving(nodes, out);
        if (lacks_leader(nodes)) add(out, FINDING_NO_LEADER);
        find_group(nodes, FINDING_LOG_ENDED, has_lost_log, out);
    }
    find_duplicates(nodes, out);
    find_nodes(nodes, FINDING_CANNOT_DIAL, cannot_dial, out);
    find_missing_hostnames(nodes, FINDING_NO_HOSTNAME, out);
    if (options->searches_extra) find_extra(nodes, options, out);
    // A cluster that has lost a shard or its leader would name every domain.
    bool has_stopped =
        findings_count(out, FINDING_UNCOVERED) + findings_count(out, FINDING_NO_LEADER) > 0;
    if (options->searches_domains && !has_stopped) {
        find_single_points(nodes, DOMAIN_MACHINE, out);
        find_single_points(nodes, DOMAIN_ZONE, out);
        find_uneven_primaries(nodes, out);
        find_nodes(nodes, FINDING_NOT_READY, is_not_ready, out);
    }
    find_nodes(nodes, FINDING_CANNOT_DIAL_UNUSED, cannot_dial_unused, out);
    find_group(nodes, FINDING_OPEN_BUS, has_open_bus, out);
    find_group(nodes, FINDING_ANY_CERTIFICATE, admits_any_certificate, out);
    find_group(nodes, FINDING_TLS_TRANSITION, is_in_tls_transition, out);
    find_mix(nodes, FINDING_STEMMER_MIX, stemmer_of, out);
    find_nodes(nodes, FINDING_OLD_VERSION, runs_old_version, out);
    find_missing_hostnames(nodes, FINDING_NO_HOSTNAME_UNUSED, out);
    if (!options->searches_domains) return;
    find_cut_links(nodes, out);
    find_reported(nodes, FINDING_LATE_NODE, PEER_LATE, out);
    find_reported(nodes, FINDING_SLOW_REPLICA, PEER_DELAYS_CONFIRMATIONS, out);
    find_nodes(nodes, FINDING_UNCHECKED, is_unchecked, out);
}

/* ---- questions about findings ---- */

bool finding_is_error(const struct finding *finding) {
    return finding->code < FINDING_UNREACHABLE;
}

bool finding_is_outage(const struct finding *finding) {
    return finding->code == FINDING_NOT_SERVING || finding->code == FINDING_NO_LEADER ||
           finding->code == FINDING_LOG_ENDED;
}

bool findings_are_clean(const struct findings *findings) {
    for (size_t i = 0; i < findings->count; i++) {
        if (finding_is_error(&findings->items[i])) return false;
    }
    return true;
}

size_t findings_count(const struct findings *findings, enum finding_code code) {
    size_t count = 0;
    for (size_t i = 0; i < findings->count; i++)
        count += findings->items[i].code == code;
    return count;
}

struct slot_set findings_slots(const struct findings *findings, enum finding_code code) {
    struct slot_set slots = {0};
    for (size_t i = 0; i < findings->count; i++) {
        if (findings->items[i].code == code) slot_set_add_all(&slots, &findings->items[i].slots);
    }
    return slots;
}

/* ---- for people ---- */

/* Appends nodes as "h:p,h:p". */
static void append_nodes(const struct finding *finding, size_t first, size_t end,
                         struct buffer *out) {
    for (size_t i = first; i < end; i++) {
        buffer_append_format(out, "%s%s:%d", i > first ? "," : "", finding->nodes[i]->host,
                             finding->nodes[i]->port);
    }
}

/* Appends the text; %1 to %3 stand for the first three nodes, %s for the slots. */
static void append_sentence(const struct finding *finding, const char *text, struct buffer *out) {
    for (; *text != 0; text++) {
        if (*text != '%') {
            buffer_append_u8(out, (uint8_t)*text);
        } else if (*++text == 's') {
            slot_set_append_runs(&finding->slots, false, out);
        } else {
            size_t index = (size_t)(*text - '1');
            append_nodes(finding, index, index + 1, out);
        }
    }
}

static void describe_open(const struct finding *finding, struct buffer *out) {
    append_sentence(finding, "Slots %s are open", out);
    if (finding->migrating_count > 0) {
        buffer_append_text(out, ", migrating in ");
        append_nodes(finding, 0, finding->migrating_count, out);
    }
    if (finding->migrating_count < finding->node_count) {
        buffer_append_text(out, ", importing in ");
        append_nodes(finding, finding->migrating_count, finding->node_count, out);
    }
}

static const char *const domain_kinds[] = {[DOMAIN_MACHINE] = "machine", [DOMAIN_ZONE] = "zone"};

static void describe_single_point(const struct finding *finding, struct buffer *out) {
    static const char *const losses[] = {
        [DOMAIN_LOSS_SHARD] = "a shard would have no node left",
        [DOMAIN_LOSS_PRIMARIES] = "no majority of the primaries would be left",
        [DOMAIN_LOSS_VOTES] = "no majority of the metadata log's votes would be left",
    };
    buffer_append_format(out, "The loss of %s %s would stop the cluster: %s",
                         domain_kinds[finding->domain.kind], finding->domain.name,
                         losses[finding->loss]);
}

static void describe_waiting_replica(const struct finding *finding, struct buffer *out) {
    bool is_empty = finding->nodes[0]->facts.key_count == 0;
    append_sentence(finding,
                    "The shard of %1 waits for its primary %2. If that is gone for good, send %1 ",
                    out);
    buffer_append_format(out, "%sCLUSTER FAILOVER %s, which gives up %s",
                         is_empty ? "CONFIG SET cluster-allow-data-loss yes and " : "",
                         finding->lacks_majority ? "TAKEOVER" : "FORCE",
                         is_empty ? "the shard's data" : "the writes that only the primary has");
}

static void describe_duplicate(const struct finding *finding, struct buffer *out) {
    const struct node_facts *facts = &finding->nodes[0]->facts;
    append_sentence(finding, "Node %1 has the same ID as ", out);
    if (facts->copy_port != 0)
        buffer_append_format(out, "the process at %s:%d", facts->copy_host, facts->copy_port);
    else
        buffer_append_text(out, "another process, whose address is in the members' logs");
    buffer_append_text(out, ". One of them runs from a copy of the other's directory");
}

static void describe_waiting_primary(const struct finding *finding, struct buffer *out) {
    append_sentence(finding, "Node %1 serves nothing: a replica may have newer data", out);
    if (finding->node_count < 2) return;
    append_sentence(finding,
                    finding->lacks_majority
                        ? ". No majority is left to elect it. If the missing nodes are gone for "
                          "good, send %2 CLUSTER FAILOVER TAKEOVER"
                        : ". If %2 does not take over by itself, send it CLUSTER FAILOVER FORCE",
                    out);
}

static void describe_unchecked(const struct cluster_node *node, struct buffer *out) {
    static const struct {
        enum unchecked_part part;
        const char *text;
    } parts[] = {
        {UNCHECKED_STATE,
         "its state is unknown, since it refuses INFO or CLUSTER INFO, or does not answer"},
        {UNCHECKED_TLS, "its use of TLS is unknown, since INFO tls fails"},
        {UNCHECKED_BUS, "the protection of its cluster bus is unknown, since CONFIG GET fails"},
        {UNCHECKED_REDIRECTIONS,
         "its redirections are unknown, since CONFIG GET and CLUSTER SLOTS fail"},
        {UNCHECKED_PROBE_UNANSWERED,
         "its connections to the other nodes are unknown, since it does not answer"},
        {UNCHECKED_PROBE_DENIED,
         "its connections to the other nodes are unknown, since this user may not run PSYNC"},
    };
    const char *separator = ": ";
    for (size_t i = 0; i < ARRAY_COUNT(parts); i++) {
        if ((node->unchecked & parts[i].part) == 0) continue;
        buffer_append_format(out, "%s%s", separator, parts[i].text);
        separator = "; ";
    }
}

static void describe_tls_transition(const struct finding *finding, struct buffer *out) {
    buffer_append_text(out, "tls-transition is on, so plain connections are still accepted (");
    plain_clients_append_counts(finding->nodes, finding->node_count, out);
    buffer_append_text(out, ") by ");
    append_nodes(finding, 0, finding->node_count, out);
    plain_clients_append_names(finding->nodes, finding->node_count, out);
}

void finding_describe(const struct finding *finding, struct buffer *out) {
    static const char *const sentences[] = {
        [FINDING_DISAGREE] = "Nodes %1 and %2 name different owners for slots %s",
        [FINDING_UNCOVERED] = "Slots %s have no owner",
        [FINDING_WRITES_LACK_DISK] = "Node %1 refuses writes: its disk has failed (MISCONF)",
        [FINDING_WRITES_LACK_REPLICAS] = "Node %1 refuses writes: too few replicas (NOREPLICAS)",
        [FINDING_LOG_ENDED] =
            ("The metadata log of %1 has ended and no new one starts, so a failover may lose "
             "confirmed writes. Two processes with one node ID, as after cloning a volume, cause "
             "this: stop the copy"),
        [FINDING_SLOW_REPLICA] = "Replica %1 delays confirmations of its primary %2",
        [FINDING_NO_LEADER] = "The metadata log has no leader, so no replica can take over",
        [FINDING_UNREACHABLE] = "Node %1 is not reachable",
        [FINDING_HANDSHAKE] = "Node %1 is in handshake",
        [FINDING_CLUSTER_DOWN] = "Node %1 says that the cluster is down",
        [FINDING_STRAY_KEYS] = "Node %1 has keys of slots that other nodes own",
        [FINDING_NO_REPLICA] = "Node %1 has slots and too few replicas",
        [FINDING_UNKNOWN_PRIMARY] = "Node %1 replicates an unknown node",
        [FINDING_LINK_DOWN] = "Node %1 has no link to its primary",
        [FINDING_AFFINITY] = "Node %1 runs in the same place as its primary %2",
        [FINDING_EPOCH_COLLISION] = "Nodes %1 and %2 have the same config epoch",
        [FINDING_VERSION_MIX] = "Nodes %1 and %2 run different versions",
        [FINDING_OPEN_BUS] = "The cluster bus is open: set cluster-secret or tls-cluster",
        [FINDING_ANY_CERTIFICATE] =
            ("Any certificate of the nodes' CA, also a client's, can join the cluster bus: set "
             "tls-expected-peer-name or cluster-secret"),
        [FINDING_STEMMER_MIX] =
            "Nodes %1 and %2 have different stemmers, so a search can miss documents",
        [FINDING_OLD_VERSION] =
            "Node %1 runs Dunlin 0.4 or older, and only consecutive versions work together",
        [FINDING_NO_HOSTNAME] = ("Node %1 has no cluster-announce-hostname, so clients of %2 get "
                                 "'MOVED ?:port' for its slots"),
        [FINDING_NO_HOSTNAME_UNUSED] =
            ("Node %1 has no cluster-announce-hostname, so clients of %2 "
             "will get 'MOVED ?:port' once it has slots"),
        [FINDING_WORSE_PRIORITY] =
            ("Primary %1 has a higher cluster-replica-priority than its replica %2: --cluster "
             "rebalance --cluster-spread-primaries swaps their roles"),
    };
    switch (finding->code) {
    case FINDING_OPEN_SLOT:
        describe_open(finding, out);
        break;
    case FINDING_MULTIPLE_OWNERS:
    case FINDING_KEYS_OUTSIDE_OWNER:
        append_sentence(finding, "Slots %s are claimed, or have keys, in ", out);
        append_nodes(finding, 0, finding->node_count, out);
        break;
    case FINDING_AWAITS_REPLICA:
        describe_waiting_primary(finding, out);
        break;
    case FINDING_DUPLICATE_ID:
        describe_duplicate(finding, out);
        break;
    case FINDING_CUT_LINK:
        append_sentence(finding, "Node %1 can't reach %2", out);
        if (finding->node_count > 2) append_sentence(finding, ", but both reach %3", out);
        break;
    case FINDING_LATE_NODE:
        append_sentence(finding, "Node %1 is slow or loses packets: it often answers late to ",
                        out);
        append_nodes(finding, 1, finding->node_count, out);
        break;
    case FINDING_AWAITS_PRIMARY:
        describe_waiting_replica(finding, out);
        break;
    case FINDING_NOT_SERVING:
        buffer_append_text(out, "The cluster is down (CLUSTERDOWN) on ");
        append_nodes(finding, 0, finding->node_count, out);
        break;
    case FINDING_UNEVEN_PRIMARIES:
        buffer_append_text(out, "The primaries are spread unevenly over machines or zones: "
                                "--cluster rebalance --cluster-spread-primaries evens them out");
        break;
    case FINDING_CANNOT_DIAL:
    case FINDING_CANNOT_DIAL_UNUSED:
        append_sentence(finding, "Node %1 can't dial a member. ", out);
        buffer_append_text(out, finding->nodes[0]->dial_failure);
        break;
    case FINDING_UNCHECKED:
        append_sentence(finding, "Node %1 was not fully checked", out);
        describe_unchecked(finding->nodes[0], out);
        break;
    case FINDING_NOT_READY:
        buffer_append_text(out, "Node ");
        node_describe_unready(finding->nodes[0], out);
        break;
    case FINDING_TLS_TRANSITION:
        describe_tls_transition(finding, out);
        break;
    case FINDING_SINGLE_POINT:
        describe_single_point(finding, out);
        break;
    default:
        append_sentence(finding, sentences[finding->code], out);
    }
}

/* ---- for programs ---- */

static void write_nodes(const struct finding *finding, const char *name, size_t first, size_t end,
                        struct json *json) {
    json_array(json, name);
    for (size_t i = first; i < end; i++) {
        struct buffer address = {0};
        append_nodes(finding, i, i + 1, &address);
        json_text(json, NULL, buffer_view(&address));
        buffer_deinit(&address);
    }
    json_end(json);
}

void finding_write_json(const struct finding *finding, struct json *json) {
    struct buffer text = {0};
    finding_describe(finding, &text);
    json_text(json, "severity", bytes_of_text(finding_is_error(finding) ? "error" : "warning"));
    json_text(json, "code", bytes_of_text(codes[finding->code].name));
    size_t slot_count = slot_set_count(&finding->slots);
    if (slot_count == 1) json_number(json, "slot", slot_set_first(&finding->slots));
    if (slot_count > 0) slot_set_write_json(&finding->slots, "slots", json);
    if (finding->code == FINDING_OPEN_SLOT) {
        write_nodes(finding, "migrating", 0, finding->migrating_count, json);
        write_nodes(finding, "importing", finding->migrating_count, finding->node_count, json);
    } else if (finding->node_count > 0) {
        write_nodes(finding, "nodes", 0, finding->node_count, json);
    }
    if (finding->code == FINDING_SINGLE_POINT)
        json_text(json, domain_kinds[finding->domain.kind], bytes_of_text(finding->domain.name));
    json_text(json, "text", buffer_view(&text));
    json_text(json, "hint", bytes_of_text(codes[finding->code].hint));
    buffer_deinit(&text);
}
