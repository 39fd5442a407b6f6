/* WAIT, WAITAOF and what replicas must know first: a client that holds still until replicas have
 * its writes, or disks do. */
#include "server/aof/aof.h"
#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/dispatch/session/blocking.h"
#include "server/replication/primary/primary_internal.h"
#include "server/waiting/session_host.h"

static const char log_is_off_text[] =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/* Removes this session's waiter from the list. Returns NULL if it is no longer there. */
static struct waiter *take_waiter(struct replication *replication, uint64_t session_id) {
    struct waiter *found = NULL;
    pthread_mutex_lock(&replication->lock);
    for (struct waiter **link = &replication->downstream->waiters; *link != NULL;
         link = &(*link)->next) {
        if ((*link)->session_id != session_id) continue;
        found = *link;
        *link = found->next;
        break;
    }
    pthread_mutex_unlock(&replication->lock);
    return found;
}

/* The waiter is no longer in any list. */
static void conclude(struct waiter *waiter, struct session *session, bool is_told) {
    bool is_there = session != NULL && session->block == SESSION_BLOCKED_WAIT;
    if (waiter->fn != NULL) waiter->fn(is_there ? session : NULL, waiter->arg, is_told);
    mem_free(waiter);
}

void waiter_drop(struct waiter *waiter) {
    if (waiter != NULL) conclude(waiter, NULL, false);
}

static const struct aof *log_of(const struct replication *replication) {
    return replication->modules->aof;
}

/* The offset after the session's last write. An offset from before a change of primary may be
 * higher than the current end, so it is limited to that. */
static uint64_t needed_offset(const struct replication *replication,
                              const struct session *session) {
    uint64_t end = journal_offset(replication->journal);
    return session->write_offset < end ? session->write_offset : end;
}

/* Writes from before the first replica have the offset 0, and still need a replica's disk. */
static int64_t needed_durable_offset(const struct replication *replication,
                                     const struct session *session) {
    uint64_t offset = needed_offset(replication, session);
    return offset > 0 || session->write_position > 0 ? (int64_t)offset : NOTHING_DURABLE;
}

/* The replicas that have acknowledged both offsets. The list is locked. */
static uint32_t count_copies(const struct replication *replication, uint64_t offset,
                             int64_t durable_offset) {
    const struct hand_over_acks *kept = &replication->downstream->hand_over;
    uint32_t count = 0;
    if (kept->demoted_ms != 0) {
        for (uint32_t i = 0; i < kept->count; i++)
            count +=
                kept->acks[i].offset >= offset && kept->acks[i].durable_offset >= durable_offset;
        return count;
    }
    for (REPLICAS_EACH(replica, replication))
        count += replica_has(replica, offset) && replica->ack.durable_offset >= durable_offset &&
                 replica_is_server(replica);
    return count;
}

static uint32_t count_acked(struct replication *replication, uint64_t offset,
                            int64_t durable_offset) {
    pthread_mutex_lock(&replication->lock);
    uint32_t count = count_copies(replication, offset, durable_offset);
    pthread_mutex_unlock(&replication->lock);
    return count;
}

/* A client from before a hand-over may still ask about the writes that it made here. */
static bool may_wait(const struct replication *replication, const struct session *session) {
    return !atomic_load(&replication->is_replica) ||
           (acks_predates_hand_over(replication, session) &&
            session->created_ms >= replication->downstream->hand_over.deposed_ms);
}

/* Whether no further acknowledgement can count. The list is locked. */
static bool are_counts_final(const struct replication *replication) {
    const struct hand_over_acks *kept = &replication->downstream->hand_over;
    if (LIKELY(kept->demoted_ms == 0)) return false;
    for (REPLICAS_EACH(replica, replication)) {
        for (uint32_t i = 0; i < kept->count; i++) {
            if (kept->acks[i].link_id == replica->link_id && replica_has(replica, 0)) return false;
        }
    }
    return true;
}

/* Replies how many replicas have the session's writes. `counted` is the count that has ended the wait:
 * a replica whose link has closed since then still has them. */
static void reply_reached(struct replication *replication, struct session *session,
                          bool is_for_logs, uint32_t counted) {
    uint32_t count =
        is_for_logs
            ? count_acked(replication, 0, needed_durable_offset(replication, session))
            : count_acked(replication, needed_offset(replication, session), NOTHING_DURABLE);
    if (is_for_logs) {
        reply_array(&session->reply, 2);
        reply_integer(&session->reply, aof_has(log_of(replication), session->write_position));
    }
    reply_integer(&session->reply, count > counted ? count : counted);
}

static bool is_waiting(struct replication *replication, uint64_t session_id) {
    bool is_found = false;
    pthread_mutex_lock(&replication->lock);
    for (const struct waiter *waiter = replication->downstream->waiters; waiter != NULL;
         waiter = waiter->next)
        is_found = is_found || waiter->session_id == session_id;
    pthread_mutex_unlock(&replication->lock);
    return is_found;
}

/* On the session's worker: enough replicas have the data. If the session is still in the list, that
 * entry belongs to an earlier WAIT, which somebody else has answered. */
static void let_go(struct session *session, void *arg) {
    struct waiter *waiter = arg;
    struct replication *replication = waiter->replication;
    if (waiter->fn == NULL && session != NULL && session->block == SESSION_BLOCKED_WAIT &&
        !is_waiting(replication, session->id)) {
        // `appendonly` may have been switched off while the client waited for the local disk.
        if (waiter->wants_log && !aof_is_on(log_of(replication))) {
            reply_error(&session->reply, log_is_off_text);
        } else {
            reply_reached(replication, session, waiter->is_for_logs, waiter->reached);
        }
        session_host_unblock(replication->host, session);
    }
    conclude(waiter, session, true);
}

static void refused(struct session *session, void *arg) {
    conclude(arg, session, false);
}

static bool follows_slots(const struct replica *replica) {
    return replica_can_take_over(replica) && replica_can(replica, CAPA_SETSLOT);
}

/* Whether as many replicas have it as were online when the wait began, and no replica that is
 * online lacks it. The list is locked. */
static bool are_told(const struct replication *replication, const struct waiter *waiter) {
    uint64_t count = 0;
    for (REPLICAS_EACH(replica, replication)) {
        if (!follows_slots(replica) || !replica_has(replica, 0) || replica->has_failed) continue;
        if (!replica_has(replica, waiter->offset)) return false;
        count++;
    }
    return count >= waiter->wanted;
}

/* Updates the waiter's count. The list is locked. */
static bool has_enough(const struct replication *replication, struct waiter *waiter) {
    if (waiter->fn != NULL) return are_told(replication, waiter);
    if (waiter->wants_log && !aof_is_on(log_of(replication))) return true; // It gets an error.
    waiter->reached = count_copies(replication, waiter->offset,
                                   waiter->is_for_logs ? waiter->durable_offset : NOTHING_DURABLE);
    return (waiter->reached >= waiter->wanted || are_counts_final(replication)) &&
           (!waiter->wants_log || aof_has(log_of(replication), waiter->log_position));
}

void waiters_check(struct replication *replication) {
    struct waiter *done = NULL;
    pthread_mutex_lock(&replication->lock);
    acks_record_for_hand_over(replication);
    struct waiter **link = &replication->downstream->waiters;
    while (*link != NULL) {
        struct waiter *waiter = *link;
        if (!has_enough(replication, waiter)) {
            link = &waiter->next;
            continue;
        }
        *link = waiter->next;
        waiter->next = done;
        done = waiter;
    }
    pthread_mutex_unlock(&replication->lock);
    while (done != NULL) {
        struct waiter *waiter = done;
        done = waiter->next;
        session_host_post(replication->host, waiter->session_id, let_go, waiter);
    }
}

struct look {
    struct replication *replication;
    uint64_t session_id;
};

/* A client has disconnected while its command waits for replicas (replication_tell_first): until
 * the deadline the command is still carried out. */
static bool outlives_client(struct replication *replication, uint64_t session_id) {
    bool is_found = false;
    uint64_t now_ms = clock_monotonic_ms();
    pthread_mutex_lock(&replication->lock);
    for (const struct waiter *waiter = replication->downstream->waiters; waiter != NULL;
         waiter = waiter->next)
        is_found = is_found || (waiter->session_id == session_id && waiter->fn != NULL &&
                                now_ms < waiter->deadline_ms);
    pthread_mutex_unlock(&replication->lock);
    return is_found;
}

static void forget_when_gone(struct session *session, void *arg) {
    struct look *look = arg;
    bool is_over = session == NULL ? !outlives_client(look->replication, look->session_id)
                                   : session->block != SESSION_BLOCKED_WAIT;
    if (is_over) waiter_drop(take_waiter(look->replication, look->session_id));
    mem_free(look);
}

void waiters_tick(struct replication *replication) {
    waiters_check(replication);
    pthread_mutex_lock(&replication->lock);
    for (const struct waiter *waiter = replication->downstream->waiters; waiter != NULL;
         waiter = waiter->next) {
        struct look *look = mem_alloc(sizeof(*look));
        *look = (struct look){replication, waiter->session_id};
        session_host_post(replication->host, waiter->session_id, forget_when_gone, look);
    }
    pthread_mutex_unlock(&replication->lock);
}

static void time_is_over(struct session *session, void *arg) {
    struct replication *replication = arg;
    struct waiter *waiter = take_waiter(replication, session->id);
    if (waiter != NULL && waiter->fn != NULL) {
        conclude(waiter, session, false);
        return;
    }
    bool is_for_logs = waiter != NULL && waiter->is_for_logs;
    mem_free(waiter);
    if (waiter == NULL) return; // It has enough: the answer is on its way.
    reply_reached(replication, session, is_for_logs, 0);
    session_host_unblock(replication->host, session);
}

static void list_take(struct replication *replication, struct waiter *waiter) {
    pthread_mutex_lock(&replication->lock);
    if (waiter->fn == NULL && waiter->wanted > 0)
        *(waiter->is_for_logs ? &replication->downstream->waited_for_logs_ms
                              : &replication->downstream->waited_ms) = clock_monotonic_ms();
    waiter->replication = replication;
    waiter->next = replication->downstream->waiters;
    replication->downstream->waiters = waiter;
    pthread_mutex_unlock(&replication->lock);
}

/* Puts the session to sleep until the waiter, which is taken, has enough. */
static void sleep_take(struct replication *replication, struct session *session,
                       struct waiter *waiter, int64_t timeout_ms) {
    bool wants_replicas = waiter->wanted > 0; // Once it is in the list, any thread may answer it.
    waiter_drop(take_waiter(replication, session->id));
    waiter->is_forwarded = session->forwarding == FORWARDING_STREAM;
    session->block = SESSION_BLOCKED_WAIT;
    list_take(replication, waiter);
    session_host_block(replication->host, session,
                       timeout_ms == 0 ? UINT64_MAX : (uint64_t)timeout_ms, time_is_over,
                       replication);
    if (wants_replicas) acks_ask(replication, needed_offset(replication, session));
    waiters_check(replication); // An acknowledgement may have come in between.
}

/* -- what replicas must know first -- */

struct telling {
    struct replication *replication;
    uint64_t timeout_ms;
    struct waiter *waiter;
};

void replication_note_failed(struct replication *replication,
                             bool (*has_failed)(void *arg, struct bytes node_id), void *arg) {
    pthread_mutex_lock(&replication->lock);
    for (REPLICAS_EACH(replica, replication))
        replica->has_failed = has_failed(arg, bytes_of_text(replica->peer.node_id));
    pthread_mutex_unlock(&replication->lock);
}

/* The replicas that follow slot moves, and what all readers of the stream understand. */
struct audience {
    uint32_t count;
    /* Those that are online. Not those that the cluster holds for failed: a hanging replica keeps
     * its connection until repl-timeout. They are told all the same, since they may come back. */
    uint32_t awaited;
    bool all_know_setslot, all_know_vrestore;
};

static struct audience find_audience(struct replication *replication) {
    struct audience audience = {.all_know_setslot = true, .all_know_vrestore = true};
    pthread_mutex_lock(&replication->lock);
    for (REPLICAS_EACH(replica, replication)) {
        if (!replica_is_listed(replica) || replica->purpose != PURPOSE_STREAM) continue;
        audience.all_know_vrestore &= replica_can(replica, CAPA_VRESTORE);
        if (!replica_can(replica, CAPA_PSYNC)) continue; // Such a reader runs no commands.
        audience.all_know_setslot &= follows_slots(replica);
        if (!follows_slots(replica)) continue;
        audience.count++;
        audience.awaited += replica_has(replica, 0) && !replica->has_failed;
    }
    pthread_mutex_unlock(&replication->lock);
    return audience;
}

bool replication_all_know_setslot(struct replication *replication) {
    return find_audience(replication).all_know_setslot;
}

bool replication_all_know_vrestore(struct replication *replication) {
    return find_audience(replication).all_know_vrestore;
}

bool replication_can_tell_slots(struct replication *replication) {
    return find_audience(replication).count > 0;
}

/* The command has run, so its effects are in the stream and the session knows the offset. */
static void wait_until_told(struct session *session, void *arg) {
    struct telling telling = *(struct telling *)arg;
    struct replication *replication = telling.replication;
    struct waiter *waiter = telling.waiter;
    mem_free(arg);
    if (session != NULL && session->block != SESSION_BLOCKED_WAIT) {
        waiter_drop(waiter);
        return;
    }
    waiter->wanted = find_audience(replication).awaited;
    waiter->deadline_ms =
        telling.timeout_ms == 0 ? UINT64_MAX : clock_monotonic_ms() + telling.timeout_ms;
    if (session != NULL) {
        waiter->offset = needed_offset(replication, session);
        sleep_take(replication, session, waiter, (int64_t)telling.timeout_ms);
        return;
    }
    waiter->offset = journal_offset(replication->journal);
    list_take(replication, waiter);
    acks_ask(replication, waiter->offset);
    waiters_check(replication);
}

void replication_tell_first(struct replication *replication, const struct session *session,
                            uint64_t timeout_ms, replication_told *fn, void *arg) {
    struct telling *telling = mem_alloc(sizeof(*telling));
    struct waiter *waiter = mem_alloc_zero(sizeof(*waiter));
    *waiter = (struct waiter){.session_id = session->id, .fn = fn, .arg = arg};
    *telling = (struct telling){replication, timeout_ms, waiter};
    session_host_post(replication->host, session->id, wait_until_told, telling);
}

void replication_command_wait(struct command_context *context) {
    struct replication *replication = context_modules(context)->replication;
    struct session *session = context->session;
    int64_t wanted = 0;
    int64_t timeout_ms = 0;
    if (!may_wait(replication, session)) {
        reply_error(context->reply,
                    "ERR WAIT cannot be used with replica instances. Please also note that since "
                    "Redis 4.0 if a replica is configured to be writable (which is not the "
                    "default) writes to replicas are just local and are not propagated.");
        return;
    }
    if (!context_integer(context, 1, &wanted, NULL)) return;
    if (!context_timeout_ms(context, 2, &timeout_ms)) return;
    uint32_t count = count_acked(replication, needed_offset(replication, session), NOTHING_DURABLE);
    if (wanted <= (int64_t)count || context->in_transaction) {
        reply_integer(context->reply, count);
        return;
    }
    struct waiter *waiter = mem_alloc_zero(sizeof(*waiter));
    *waiter = (struct waiter){.session_id = session->id,
                              .offset = needed_offset(replication, session),
                              .wanted = (uint64_t)wanted};
    sleep_take(replication, session, waiter, timeout_ms);
}

void replication_command_waitaof(struct command_context *context) {
    struct replication *replication = context_modules(context)->replication;
    struct session *session = context->session;
    int64_t is_local = 0;
    int64_t wanted = 0;
    int64_t timeout_ms = 0;
    if (!context_integer_in(context, 1, 0, 1, &is_local, NULL) ||
        !context_integer_in(context, 2, 0, INT64_MAX, &wanted,
                            "ERR value is out of range, must be positive") ||
        !context_timeout_ms(context, 3, &timeout_ms))
        return;
    if (!may_wait(replication, session)) {
        reply_error(context->reply,
                    "ERR WAITAOF cannot be used with replica instances. Please also note that "
                    "writes to replicas are just local and are not propagated.");
        return;
    }
    if (is_local == 1 && !aof_is_on(log_of(replication))) {
        reply_error(context->reply, log_is_off_text);
        return;
    }
    bool is_durable = aof_has(log_of(replication), session->write_position);
    uint32_t count = count_acked(replication, 0, needed_durable_offset(replication, session));
    bool is_enough = (is_local == 0 || is_durable) && wanted <= (int64_t)count;
    if (is_enough || context->in_transaction) {
        reply_reached(replication, session, true, count);
        return;
    }
    struct waiter *waiter = mem_alloc_zero(sizeof(*waiter));
    *waiter = (struct waiter){.session_id = session->id,
                              .wanted = (uint64_t)wanted,
                              .is_for_logs = true,
                              .durable_offset = needed_durable_offset(replication, session),
                              .wants_log = is_local == 1,
                              .log_position = session->write_position};
    sleep_take(replication, session, waiter, timeout_ms);
}

static void refuse_waiter(struct session *session, void *arg) {
    if (session == NULL || session->block != SESSION_BLOCKED_WAIT) return;
    if (session->forwarding == FORWARDING_STREAM) {
        session_decline(session);
        reply_error(&session->reply, "TRYAGAIN This node is a replica");
    } else {
        reply_error(&session->reply,
                    "UNBLOCKED force unblock from blocking operation, instance state "
                    "changed (master -> replica?)");
    }
    session->close_after_reply = true;
    session_host_unblock(arg, session);
}

void waiters_refuse_all(struct replication *replication) {
    pthread_mutex_lock(&replication->lock);
    struct waiter *waiters = replication->downstream->waiters;
    replication->downstream->waiters = NULL;
    pthread_mutex_unlock(&replication->lock);
    while (waiters != NULL) {
        struct waiter *waiter = waiters;
        waiters = waiter->next;
        if (waiter->fn != NULL) {
            session_host_post(replication->host, waiter->session_id, refused, waiter);
            continue;
        }
        if (replication->downstream->hand_over.demoted_ms != 0 && !waiter->is_forwarded) {
            list_take(replication, waiter);
            continue;
        }
        session_host_post(replication->host, waiter->session_id, refuse_waiter, replication->host);
        mem_free(waiter);
    }
    waiters_check(replication);
}
