/* Runs a replica's election and manual failover: at each tick, and at the end of a step that has
 * given them something to do. */
#include "clusterbus/election/election.h"

/* An election about an earlier failure, which nobody has won, would delay the one about this failure. */
static void note_primary_failure(struct bus *bus) {
    if (bus->elections->primary_failure_count == bus->gossip->primary_failure_count) return;
    bus->elections->primary_failure_count = bus->gossip->primary_failure_count;
    if (!manual_failover_is_electing(bus)) election_become_idle(bus);
    bus->elections->wants_election_run = true;
}

static void run_election(struct bus *bus) {
    note_primary_failure(bus);
    bus->elections->wants_election_run = false;
    const struct node *primary = bus->myself->primary;
    if (primary == NULL) return;
    /* Without a majority the primary is never marked as failed, so no election explains the wait. */
    if (consensus_of(bus)->lacks_majority(bus) && node_is_voting(bus, primary) &&
        !node_is_connected(primary) && node_state(primary) != NODE_ALIVE)
        replica_explain_wait(bus, NOT_A_CANDIDATE "no majority of the voters answers");
    consensus_of(bus)->run(bus, CONSENSUS_ELECT);
}

void replica_tick(struct bus *bus) {
    if (bus->myself->primary != NULL) {
        replica_note_link(bus);
        pings_alert_voters(bus);
        impairment_run(bus);
    }
    manual_failover_run(bus);
    run_election(bus);
    replica_migration_run(bus);
}

void failover_end_step(struct bus *bus) {
    note_primary_failure(bus);
    manual_failover_check_result(bus);
    manual_failover_run_deferred(bus);
    if (bus->elections->wants_manual_run) manual_failover_run(bus);
    if (bus->elections->wants_election_run) run_election(bus);
}

void failover_note_link_closed(struct bus *bus, const struct node *node) {
    if (node == bus->myself->primary && node_shows(bus, node, SIGN_EXIT))
        bus->elections->wants_election_run = true;
}
