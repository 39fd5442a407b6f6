/* What the server sees of the metadata log. */
#include "clusterbus/agreement/agreement_internal.h"
#include "server/base/mem.h"

struct bus_confirmation bus_confirmation_view(const struct bus *bus) {
    return bus->agreement->in_sync.confirmation;
}

uint64_t bus_incarnation(const struct bus *bus) {
    return log_is_held(bus) ? bus->log.status.incarnation : 0;
}

bool bus_has_log(const struct bus *bus) {
    return log_is_held(bus);
}

bool bus_is_changing_primary(const struct bus *bus) {
    if (i_am_primary(bus))
        return health_awaits_pongs(bus) ||
               (manual_failover_pauses_writes(bus) && bus_awaits_successor(bus));
    if (!is_current(bus)) return false;
    if (manual_failover_is_electing(bus)) return true;
    return member_of(bus, &bus->myself->id) != NULL &&
           node_id_equal(&my_shard(bus)->primary, &bus->myself->id);
}

void agreement_reset_traffic(struct bus *bus) {
    struct log_driver *log = &bus->agreement->log;
    log->sent = log->received = log->sent_bytes = log->received_bytes = 0;
}

static const char *state_of(const struct bus *bus) {
    const struct agreement *agreement = bus->agreement;
    if (!log_is_held(bus)) return "off";
    if (is_current(bus)) return "on";
    return uses_own_topology(bus) && agreement->founding.has_consented ? "preparing"
                                                                       : "catching-up";
}

void bus_log_traffic_view(const struct bus *bus, struct bus_log_view *out) {
    const struct log_driver *log = &bus->agreement->log;
    out->sent = log->sent;
    out->received = log->received;
    out->sent_bytes = log->sent_bytes;
    out->received_bytes = log->received_bytes;
}

void bus_log_view(const struct bus *bus, struct bus_log_view *out) {
    const struct log_driver *log = &bus->agreement->log;
    *out = (struct bus_log_view){
        .state = state_of(bus),
        .reason = log_is_held(bus) ? "" : bus->agreement->founding.obstacle,
        .generation = bus->log.status.generation,
        .ended_generation = bus->log.status.ended,
        .applied_index = log->applied_index,
        .has_leader = !node_id_is_zero(&log->leader),
        .leader = log->leader,
        .voter_count = bus->log.voter_count,
        .own_weight = bus->myself->log.vote_weight,
        .total_weight = bus->log.total_weight,
        .is_write_failing = raft_status(log->raft).is_write_failing,
    };
    bus_log_traffic_view(bus, out);
    for (uint32_t i = 0; i < bus->table->count && bus->log.voter_count > 0; i++) {
        const struct node *node = bus->table->nodes[i];
        if (node_is_down(bus, node) || voting_has_lost_file(bus, node)) continue;
        out->reachable_voter_count += node->log.vote_weight > 0;
        out->reachable_weight += node->log.vote_weight;
    }
}

size_t bus_peer_faults_view(const struct bus *bus, struct bus_peer_fault *out, size_t cap) {
    size_t count = 0;
    FOR_EACH_OTHER_NODE (node, bus) {
        const struct shard_peer *peer = node->primary == bus->myself && i_am_committed_primary(bus)
                                            ? in_sync_find(bus, &node->id)
                                            : NULL;
        struct bus_peer_fault fault = {.id = node->id,
                                       .is_unreachable = node_is_cut_off_from_me(bus, node),
                                       .is_late = node_answers_late(bus, node),
                                       .is_duplicated = node_is_duplicated(bus, node),
                                       .delays_confirmations =
                                           peer != NULL && peer_delays_confirmations(bus, peer)};
        if (count < cap && (fault.is_unreachable || fault.is_late || fault.is_duplicated ||
                            fault.delays_confirmations))
            out[count++] = fault;
    }
    return count;
}

/* A node that only this one can't reach does not keep its shard from being served. */
static bool is_missing(const struct bus *bus, const struct node *node) {
    return node_is_down(bus, node) &&
           (node == NULL || !(node_is_serving(bus, node) || node_is_cut_off_from_me(bus, node)));
}

static const struct shard_survey *survey_shards(const struct bus *bus) {
    const struct topology *view = bus->agreement->log.view;
    struct shard_survey *survey = &bus->agreement->survey;
    if (survey->step == bus->agreement->step_count) return survey;
    mem_free(survey->shards);
    *survey = (struct shard_survey){bus->agreement->step_count, log_has_leader(bus),
                                    mem_alloc_zero(view->shard_count * sizeof(*survey->shards))};
    for (uint32_t i = 0; i < view->member_count; i++) {
        struct shard_health *health = &survey->shards[view->members[i].shard];
        bool is_down = is_missing(bus, node_find(bus, &view->members[i].id));
        bool is_in_sync = view->members[i].standing == TOPOLOGY_IN_SYNC;
        health->has_living |= !is_down;
        health->has_living_in_sync |= is_in_sync && !is_down;
        health->has_down_in_sync |= is_in_sync && is_down;
    }
    return survey;
}

static const char *problem_of(const struct bus *bus, uint16_t number) {
    const struct topology *view = bus->agreement->log.view;
    const struct topology_shard *shard = &view->shards[number];
    bool has_primary = !is_missing(bus, node_find(bus, &shard->primary));
    if (has_primary && (!shard->is_confirming || !node_id_is_zero(&bus->agreement->log.leader)))
        return "";
    const struct shard_survey *survey = survey_shards(bus);
    struct shard_health health = survey->shards[number];
    /* Without a leader, a primary can't remove the replica that its replies wait for. */
    if (has_primary && (survey->has_leader || !health.has_down_in_sync)) return "";
    if (!survey->has_leader) return "most-voters-are-unreachable";
    if (!health.has_living) return "all-its-nodes-are-unreachable";
    if (shard->is_confirming && health.has_down_in_sync && !health.has_living_in_sync)
        return "all-in-sync-members-are-unreachable";
    return "no-node-has-taken-over";
}

bool bus_member_view(const struct bus *bus, const struct node_id *id, struct bus_member_view *out) {
    static const char *const standings[] = {[TOPOLOGY_OUTSIDE] = "outside",
                                            [TOPOLOGY_IN_SYNC] = "in-sync",
                                            [TOPOLOGY_RESTARTED] = "restarted"};
    const struct topology_member *member = is_current(bus) ? member_of(bus, id) : NULL;
    if (member == NULL) return false;
    const struct topology_shard *shard = &bus->agreement->log.view->shards[member->shard];
    const struct node *node = node_find(bus, id);
    *out = (struct bus_member_view){.is_voter = node != NULL && node->log.vote_weight > 0,
                                    .standing = standings[member->standing],
                                    .term = shard->term,
                                    .is_confirming = shard->is_confirming,
                                    .problem = problem_of(bus, member->shard)};
    return true;
}

uint64_t agreement_applied_index(const struct bus *bus) {
    return bus->agreement->log.applied_index;
}
