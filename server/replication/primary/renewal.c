/* A link takes a change of repl-compression by reconnecting.
 *
 * The links of replicas are renewed one at a time, and never during a failover or a shutdown. One of
 * those may still begin while a replica is away. It then waits for that replica as if it were connected.
 */
#include <stdio.h>
#include <string.h>

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/replication/link_compression.h"
#include "server/replication/primary/primary_internal.h"

enum { RECONNECT_MAX_MS = 5000 };

bool renewal_is_pending(const struct replication *replication) {
    const struct link_renewal *renewal = &replication->downstream->renewal;
    if (clock_monotonic_ms() >= renewal->until_ms) return false;
    for (REPLICAS_EACH(replica, replication)) {
        if (replica->link_id > renewal->link_id && replica_is_listed(replica) &&
            replica->peer.port == renewal->port && strcmp(replica_ip(replica), renewal->ip) == 0)
            return false;
    }
    return true;
}

/* Whether the backlog has ample space for what the peer lacks. A full synchronisation would follow
 * otherwise. */
static bool can_continue(const struct replica *replica) {
    struct journal *journal = replica->replication->journal;
    struct journal_backlog backlog;
    journal_backlog_read(journal, &backlog);
    uint64_t reached = replica->purpose == PURPOSE_FOLLOWER ? journal_reader_offset(replica->reader)
                                                            : replica->ack.offset;
    return journal_offset(journal) <= reached + backlog.size / 4;
}

/* False: another replica is away. */
static bool expect_return(const struct replica *replica) {
    struct replication *replication = replica->replication;
    struct link_renewal *renewal = &replication->downstream->renewal;
    uint64_t until_ms = clock_monotonic_ms() + RECONNECT_MAX_MS;
    pthread_mutex_lock(&replication->lock);
    bool is_free = !renewal_is_pending(replication);
    if (is_free) {
        *renewal = (struct link_renewal){
            .until_ms = until_ms, .link_id = replica->link_id, .port = replica->peer.port};
        snprintf(renewal->ip, sizeof(renewal->ip), "%s", replica_ip(replica));
    }
    pthread_mutex_unlock(&replication->lock);
    if (is_free && !atomic_load(&replication->is_replica))
        atomic_store(&replication->downstream->awaits_replicas_until_ms, until_ms);
    return is_free;
}

void renewal_begin_if_due(struct replica *replica, enum compression_wish wish) {
    struct replication *replication = replica->replication;
    if (LIKELY(!link_compression_is_outdated(replication, replica->session, wish)) ||
        replica->state != REPLICA_ONLINE || !can_continue(replica) ||
        dispatcher_writes_paused(replication->modules->dispatcher))
        return;
    if (replica_is_listed(replica) && !expect_return(replica)) return;
    log_notice(
        "Closing the link of replica %s, so that it continues with the new repl-compression.",
        replica_name(replica).text);
    replica_close(replica);
}
