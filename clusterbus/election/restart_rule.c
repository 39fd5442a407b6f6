#include "clusterbus/election/restart_rule.h"

/* Redis repeats a failed election after four node timeouts. */
enum { ELECTION_TIMEOUTS = 4, ELECTION_MS = 5000 };
enum { SIBLING_MS = 500 };

enum restart_outcome restart_decide(const struct restart_facts *facts) {
    if (!facts->may_lack_writes) return RESTART_SERVE;
    bool has_continuation = facts->replica_offset > facts->loaded_offset;
    /* The first replica that answers need not be the best. */
    uint64_t patience_ms = has_continuation ? SIBLING_MS : facts->node_timeout_ms;
    if (facts->is_replica_silent &&
        (facts->waited_ms < patience_ms || facts->may_lack_confirmed_writes))
        return RESTART_WAIT;
    uint64_t limit_ms = facts->node_timeout_ms * ELECTION_TIMEOUTS + ELECTION_MS;
    return has_continuation && facts->yielded_ms < limit_ms ? RESTART_YIELD : RESTART_SERVE;
}

static uint64_t shared_of_branch(struct bus_history served, uint64_t id, uint64_t offset) {
    if (id == 0 || (id != served.id && id != served.parent_id)) return 0;
    return id == served.id || offset < served.parent_offset ? offset : served.parent_offset;
}

uint64_t history_shared(struct bus_history served, struct bus_history copy) {
    uint64_t offset = shared_of_branch(served, copy.id, copy.offset);
    return offset != 0 ? offset : shared_of_branch(served, copy.parent_id, copy.parent_offset);
}
