/* The node's role and history: which primary it follows, and the ids of its data's history. */
#include "server/replication/replication.h"

#include <stdio.h>
#include <string.h>

#include "server/aof/aof.h"
#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/memory_limit.h"
#include "server/dispatch/module.h"
#include "server/dispatch/session/blocking.h"
#include "server/replication/replication_internal.h"
#include "server/script/library_sharing.h"
#include "server/waiting/session_host.h"

/* -- history -- */

static void no_second_history(struct replication *replication) {
    memset(replication->second_id, '0', REPLICATION_ID_LEN);
    replication->second_id[REPLICATION_ID_LEN] = '\0';
    replication->second_offset = -1;
}

void replication_new_history(struct replication *replication) {
    ASSERT_PARKED();
    rng_hex(&replication->rng, replication->id, REPLICATION_ID_LEN);
    replication->id[REPLICATION_ID_LEN] = '\0';
    no_second_history(replication);
    replication->confirmed_offset = 0;
    replication->has_confirmed = false;
}

void replication_name_node(struct replication *replication, struct bytes node_id) {
    ASSERT_PARKED();
    bytes_to_text(node_id, replication->node_id, sizeof(replication->node_id));
}

void replication_drop_history(struct replication *replication) {
    ASSERT_PARKED();
    replication_new_history(replication);
    replication->has_history = false;
    log_history_forget_loaded(replication);
    atomic_store(&replication->data_are_incomplete, atomic_load(&replication->is_replica));
}

void replication_branch_history(struct replication *replication, const char *fresh_id) {
    ASSERT_PARKED();
    memcpy(replication->second_id, replication->id, sizeof(replication->second_id));
    replication->second_offset = (int64_t)journal_offset(replication->journal) + 1;
    if (fresh_id == NULL) {
        rng_hex(&replication->rng, replication->id, REPLICATION_ID_LEN);
    } else {
        memcpy(replication->id, fresh_id, REPLICATION_ID_LEN);
    }
    log_notice("Setting secondary replication ID to %s, valid up to offset: %lld. New replication "
               "ID is %s",
               replication->second_id, (long long)replication->second_offset, replication->id);
}

void replication_restore(struct replication *replication, const struct snapshot_replication *from,
                         bool will_follow) {
    // A dump has no history after repl-backlog-ttl. Its offset still ranks it against the replicas.
    if (!from->is_known && from->term_id != 0 && !will_follow && from->term_offset <= INT64_MAX / 2)
        journal_set_offset(replication->journal, from->term_offset);
    if (!from->is_known || strlen(from->id) != REPLICATION_ID_LEN) return;
    replication->has_restored = true;
    journal_set_offset(replication->journal, from->offset);
    if (will_follow) {
        memcpy(replication->id, from->id, sizeof(replication->id));
        journal_set_database(replication->journal, from->database); // replication_follow asks it.
        return;
    }
    memcpy(replication->second_id, from->id, sizeof(replication->second_id));
    replication->second_offset = (int64_t)from->offset + 1;
    journal_open_backlog(replication->journal);
}

void replication_begin_history_at(struct replication *replication, uint64_t offset) {
    ASSERT_PARKED();
    replication_new_history(replication);
    log_history_forget_loaded(replication);
    replication->log_history.is_copy = false;
    journal_set_offset(replication->journal, offset);
    journal_open_backlog(replication->journal);
}

bool replication_has_data(const struct replication *replication) {
    ASSERT_PARKED();
    const struct scripts *scripts = replication->made_of.modules->scripts;
    return !databases_are_empty(replication->made_of.databases) ||
           (libraries_count(scripts_libraries(scripts)) > 0 &&
            !scripts_have_shared_libraries(scripts));
}

uint64_t replication_own_count(const struct replication *replication) {
    const struct databases *databases = replication->made_of.databases;
    uint64_t count = 0;
    DATABASES_EACH (databases, db)
        count += databases_own_count(databases, db);
    return count;
}

void replication_read_history(void *state, struct snapshot_replication *out) {
    ASSERT_PARKED();
    struct replication *replication = state;
    *out = (struct snapshot_replication){.database = NO_DATABASE};
    confirmation_read_position(replication, out);
    bool is_replica = atomic_load(&replication->is_replica);
    // A node that has never had a replica needs no history.
    if (!journal_has_backlog(replication->journal) && !is_replica) return;
    out->is_known = true;
    memcpy(out->id, replication->id, sizeof(out->id));
    // A file does not contain which deadlines a writable replica has set by itself, and the primary
    // would never delete these keys. So after a start from a file the replica needs a full
    // synchronisation.
    if (is_replica && replication_own_count(replication) > 0)
        rng_hex(&replication->rng, out->id, REPLICATION_ID_LEN);
    out->offset = journal_offset(replication->journal);
    const struct session *stream = &replication->primary.session;
    out->database = !is_replica                       ? journal_database(replication->journal)
                    : stream->kind == SESSION_PRIMARY ? (int)stream->db
                                                      : replication->stream_database;
    if (out->database < 0) out->database = 0;
}

/* -- roles -- */

void replication_update_admission(struct replication *replication) {
    const struct replication_options *options = replication->options;
    struct dispatcher *dispatcher = replication->made_of.modules->dispatcher;
    bool is_replica = atomic_load(&replication->is_replica);
    bool is_linked = atomic_load(&replication->primary.state) == LINK_CONNECTED;
    bool needs_replicas =
        !is_replica && options->min_replicas > 0 && options->min_replicas_max_lag_s > 0;
    dispatcher_set_admission(dispatcher, ADMISSION_REPLICA, is_replica);
    dispatcher_set_admission(dispatcher, ADMISSION_READ_ONLY, is_replica && options->is_read_only);
    dispatcher_set_admission(dispatcher, ADMISSION_STALE,
                             is_replica && !options->serves_stale_data && !is_linked);
    dispatcher_set_admission(dispatcher, ADMISSION_FEW_REPLICAS,
                             needs_replicas &&
                                 replicas_count_good(replication) < options->min_replicas);
    acks_count_replicas(replication);
}

static void refuse_waiter(struct session *session, void *arg) {
    if (session == NULL || session->block != SESSION_BLOCKED_WAIT) return;
    reply_error(&session->reply, "UNBLOCKED force unblock from blocking operation, instance state "
                                 "changed (master -> replica?)");
    session->close_after_reply = true;
    session_host_unblock(arg, session);
}

/* These clients wait for acknowledgements, and a replica collects none. */
static void refuse_waiters(struct replication *replication) {
    pthread_mutex_lock(&replication->lock);
    struct waiter *waiters = replication->waiters;
    replication->waiters = NULL;
    pthread_mutex_unlock(&replication->lock);
    while (waiters != NULL) {
        struct waiter *waiter = waiters;
        waiters = waiter->next;
        if (waiter->fn != NULL) {
            waiter_refuse_telling(replication, waiter);
            continue;
        }
        session_host_post(replication->host, waiter->session_id, refuse_waiter, replication->host);
        mem_free(waiter);
    }
}

/* Nobody writes here any more, so clients would wait for keys in vain. Readers that have sent
 * READONLY stay; the others get a redirection to the primary if they understand it. */
static bool refuse_key_waiter(void *arg, struct command_context *context, uint32_t flags,
                              const struct key *keys, uint32_t key_count) {
    const struct replication *replication = arg;
    (void)keys;
    (void)key_count;
    if (context->session->is_readonly && (flags & COMMAND_WRITE) == 0) return false;
    if (context->session->takes_redirects) {
        char address[300];
        replication_primary_address(replication, address, sizeof(address));
        reply_error_format(context->reply, "REDIRECT %s", address);
        return true;
    }
    reply_error(context->reply, "UNBLOCKED force unblock from blocking operation, instance state "
                                "changed (master -> replica?)");
    context->session->close_after_reply = true;
    return true;
}

void replication_release_blocked(struct replication *replication) {
    ASSERT_PARKED();
    if (!atomic_load(&replication->is_replica) || replication->worker == NULL ||
        atomic_load(&replication->failover.state) != FAILOVER_NONE)
        return;
    refuse_waiters(replication);
    // A cluster redirects its blocked clients when it has updated its routes.
    if (replication->made_of.modules->cluster == NULL)
        blocking_refuse(replication->worker, refuse_key_waiter, replication);
}

void replication_set_role(struct replication *replication, bool is_replica) {
    acks_change_role(replication, is_replica);
    atomic_store(&replication->is_replica, is_replica);
    // For CONFIG REWRITE. In a cluster the role is in nodes.conf, and `replicaof` stops the start.
    if (replication->made_of.modules->cluster == NULL)
        replication->options->target = replication->target;
    pthread_mutex_lock(&replication->lock); // The bus thread is not parked.
    replication->has_asked = false;         // Offsets may begin anew.
    pthread_mutex_unlock(&replication->lock);
    replication->last_replica_ms = clock_monotonic_ms(); // repl-backlog-ttl counts from here.
    log_set_role(is_replica ? LOG_ROLE_REPLICA : LOG_ROLE_PRIMARY);
    replication_update_admission(replication);
    replication_release_blocked(replication);
    modules_role_changed(replication->made_of.modules);
}

void replication_follow(struct replication *replication, const char *ip, uint16_t port,
                        bool full_resync) {
    ASSERT_PARKED();
    struct replication_target *target = &replication->target;
    bool is_replica = atomic_load(&replication->is_replica);
    bool is_same = is_replica && target->port == port && strcmp(target->host, ip) == 0;
    if (is_same && !full_resync) return;
    if (is_replica) {
        primary_link_finish_batch(replication);
    } else {
        replication->stream_database = journal_database(replication->journal);
        own_writes_note_demotion(replication);
        log_notice("Before turning into a replica, using my own master parameters to synthesize a "
                   "cached master: I may be able to synchronize with the new master with just a "
                   "partial transfer.");
    }
    snprintf(target->host, sizeof(target->host), "%s", ip);
    target->port = port;
    if (full_resync) replication->has_history = false;
    atomic_store(&replication->primary.was_up, false);
    replication_set_role(replication, true);
    primary_link_retarget(replication);
    log_notice("Connecting to MASTER %s:%u", target->host, target->port);
}

void replication_promote(struct replication *replication) {
    ASSERT_PARKED();
    if (!atomic_load(&replication->is_replica)) return;
    primary_link_finish_batch(replication);
    replication->target = (struct replication_target){.host = ""};
    replication->has_history = true;
    if (!own_writes_are_unsaved(replication)) { // The data came from another server.
        replication->confirmed_offset = journal_offset(replication->journal);
        replication->has_confirmed = true;
    }
    own_writes_forget(replication);
    replication->log_history.can_continue = false;
    // A replica that has restarted from its files, and never connected, has no backlog yet.
    if (journal_offset(replication->journal) > 0 || replication_has_data(replication))
        journal_open_backlog(replication->journal);
    replication_branch_history(replication, NULL);
    journal_forget_database(replication->journal);
    replicas_drop_all(replication, "this node was promoted and has a new replication id");
    replication_set_role(replication, false);
    primary_link_retarget(replication);
    atomic_store(&replication->primary.lost_ms, 0);
    log_notice("MASTER MODE enabled");
    // The data in memory is all that is left, while the append-only file still has what was
    // deleted.
    if (atomic_exchange(&replication->data_are_incomplete, false))
        aof_begin_anew(replication->made_of.modules->aof, false);
    log_history_note(replication);
}

void replication_prove_primary(struct replication *replication, uint64_t mono_ms, bool is_gone) {
    atomic_store(&replication->primary.proven_ms, mono_ms);
    atomic_store(&replication->primary.is_gone, is_gone);
}

void replication_begin_decision(struct replication *replication) {
    pthread_mutex_lock(&replication->deciding);
}

void replication_end_decision(struct replication *replication, bool is_primary) {
    replication->is_decided_primary = is_primary;
    pthread_mutex_unlock(&replication->deciding);
}

void replication_refuse_replicas(struct replication *replication, bool is_refusing) {
    atomic_store(&replication->refuses_replicas, is_refusing);
}

void replication_expect_replicas(struct replication *replication, uint32_t count) {
    atomic_store(&replication->expected_count, count);
}

void replication_on_link_changed(struct replication *replication, void (*changed)(void *arg),
                                 void *arg) {
    replication->link_changed = changed;
    replication->link_changed_arg = arg;
}

void replication_facts_read(const struct replication *replication, struct replication_facts *out) {
    // Before the offset: after the end of the connection it is final.
    int state = atomic_load(&replication->primary.state);
    *out = (struct replication_facts){
        .offset = journal_offset(replication->journal),
        .replicates = atomic_load(&replication->is_replica),
        .primary_link_up = state == LINK_CONNECTED,
        .primary_was_up = atomic_load(&replication->primary.was_up),
        .primary_heard_mono_ms = atomic_load(&replication->primary.heard_ms),
        .data_are_incomplete = atomic_load(&replication->data_are_incomplete),
        .awaits_proof_mono_ms = atomic_load(&replication->primary.awaits_proof_ms),
    };
    // After the offset, which must not be of a later stream.
    out->stream_number = atomic_load(&replication->primary.stream_number);
}

/* -- the clock -- */

void replication_begin_exclusive(struct replication *replication) {
    dispatch_exclusive_begin(replication->worker);
}

void replication_end_exclusive(struct replication *replication) {
    dispatch_exclusive_end(replication->worker);
}

/* A PING at intervals tells the replicas that this node is alive. It is part of the stream, so
 * replicas of a replica get the PING of the first primary. */
static void ping_replicas(struct replication *replication, uint64_t now_ms) {
    if (atomic_load(&replication->is_replica) || replicas_count(replication) == 0) return;
    if (dispatcher_writes_paused(replication->made_of.modules->dispatcher)) return;
    if (now_ms - replication->pinged_ms < replication->options->ping_period_s * SECOND_MS) return;
    replication->pinged_ms = now_ms;
    journal_append_raw(replication->journal, BYTES_LITERAL("*1\r\n$4\r\nping\r\n"));
}

/* The backlog is freed when no replica has returned for a long time, and the history ends with
 * it. */
static void free_idle_backlog(struct replication *replication, uint64_t now_ms) {
    uint64_t ttl_s = replication->options->backlog_ttl_s;
    // Without offsets a write could not wait for an in-sync replica that has lost its link.
    if (replicas_count(replication) > 0 || confirmation_awaits_replicas(replication))
        replication->last_replica_ms = now_ms;
    if (atomic_load(&replication->is_replica) || ttl_s == 0 ||
        !journal_has_backlog(replication->journal) ||
        now_ms - replication->last_replica_ms <= ttl_s * SECOND_MS)
        return;
    replication_begin_exclusive(replication);
    if (replicas_count(replication) == 0) {
        journal_close_backlog(replication->journal);
        replication_new_history(replication);
        log_notice("Replication backlog freed after %llu seconds without connected replicas.",
                   (unsigned long long)ttl_s);
    }
    replication_end_exclusive(replication);
}

bool replication_removes_sync_files(const struct replication *replication) {
    const struct command_modules *modules = replication->made_of.modules;
    return replication->options->removes_sync_files && !aof_is_on(modules->aof) &&
           !snapshot_wants_save(modules->snapshotter);
}

/* Under a bound of the ledger the backlog gets half of it, so that replicas have room to lag. */
static void size_backlog(struct replication *replication) {
    uint64_t size = replication->options->backlog_size;
    uint64_t share = ledger_bound(LEDGER_REPLICATION) / 2;
    journal_set_backlog_size(replication->journal, share > 0 && share < size ? share : size);
}

/* Whether one tick a second is too little. Any thread. */
static bool is_busy(struct replication *replication) {
    int state = atomic_load(&replication->primary.state);
    bool must_close = state == LINK_CONNECTED &&
                      (__atomic_load_n(&replication->primary.session.close_now, __ATOMIC_RELAXED) ||
                       atomic_load(&replication->primary.is_gone));
    return must_close || (state != LINK_NONE && state != LINK_CONNECTED) ||
           atomic_load(&replication->failover.state) == FAILOVER_WAITING ||
           atomic_load(&dispatcher_acks(replication->made_of.modules->dispatcher)->is_on) ||
           full_sync_is_due(replication);
}

static void on_tick(void *arg) {
    struct replication *replication = arg;
    primary_link_tick(replication);
    failover_tick(replication);
    acks_tick(replication);
    if (full_sync_is_due(replication)) {
        replication_begin_exclusive(replication);
        full_sync_begin_if_due(replication);
        replication_end_exclusive(replication);
    }
    bool is_quiet = !is_busy(replication) && !replication->primary.waits_for_log;
    atomic_store(&replication->is_quiet, is_quiet);
    if (!is_quiet) loop_timer_start(replication->tick_timer, TICK_MS, 0);
}

static void resume_ticks(void *arg) {
    struct replication *replication = arg;
    loop_timer_start(replication->tick_timer, 0, 0);
}

uint64_t replication_wake_if_busy(struct command_modules *modules) {
    struct replication *replication = modules->replication;
    if (atomic_load(&replication->is_quiet) && is_busy(replication) &&
        atomic_exchange(&replication->is_quiet, false))
        loop_post(replication->loop, resume_ticks, replication);
    return 0;
}

static void on_second(void *arg) {
    struct replication *replication = arg;
    uint64_t now_ms = clock_monotonic_ms();
    on_tick(replication);
    ping_replicas(replication, now_ms);
    if (full_sync_has_file_to_remove(replication)) {
        replication_begin_exclusive(replication);
        full_sync_remove_file(replication);
        replication_end_exclusive(replication);
    }
    size_backlog(replication); // The bound may have changed.
    replicas_tick(replication);
    waiters_tick(replication);
    log_history_tick(replication);
    free_idle_backlog(replication, now_ms);
    replication_update_admission(replication);
}

/* -- options -- */

const struct output_limit *replication_output_limit(const struct replication *replication) {
    return &replication->made_of.network->output_limits[1];
}

uint64_t replication_memory_limit(const struct replication *replication) {
    uint64_t bytes = replication->made_of.modules->settings.types->memory.container_bytes;
    return bytes > 0 ? bytes : replication->machine_bytes;
}

static void apply_options(struct replication *replication) {
    size_backlog(replication);
    acks_apply_options(replication);
    replication_update_admission(replication);
}

bool replication_apply_options(void *context, struct config_change *change) {
    const struct command_modules *modules = context;
    if (modules->replication->options->confirms_writes && !modules->is_cluster)
        return config_change_refuse(change, "confirm-writes", NO_IN_SYNC_SET_TEXT);
    apply_options(modules->replication);
    return true;
}

/* -- life -- */

struct replication *replication_create(const struct replication_create_options *options) {
    struct replication *replication = mem_alloc_zero(sizeof(*replication));
    replication->made_of = *options;
    replication->options = options->options;
    replication->journal = options->modules->journal;
    replication->network = options->modules->network;
    replication->host = options->modules->host;
    replication->loop = network_loop(replication->network, 0);
    replication->worker = network_dispatch_worker(replication->network, 0);
    replication->stream_database = NO_DATABASE;
    replication->has_history = true;
    replication->expected_count = UINT32_MAX;
    replication->machine_bytes = memory_limit_of_machine();
    pthread_mutex_init(&replication->lock, NULL);
    pthread_mutex_init(&replication->deciding, NULL);
    pthread_mutex_init(&replication->own_writes.saving, NULL);
    rng_seed_from_os(&replication->rng);
    replication_new_history(replication);
    primary_link_init(replication);
    confirmation_init(replication);
    acks_init(replication);
    journal_set_wake(replication->journal, replicas_wake, replication);
    apply_options(replication);
    return replication;
}

void replication_start(struct replication *replication) {
    const struct replication_target *wanted = &replication->options->target;
    replication->last_replica_ms = clock_monotonic_ms();
    acks_start(replication);
    if (wanted->host[0] != '\0') replication_follow(replication, wanted->host, wanted->port, false);
    replication->tick_timer = loop_timer_create(replication->loop, on_tick, replication);
    loop_timer_start(replication->tick_timer, TICK_MS, 0);
    replication->timer = loop_timer_create(replication->loop, on_second, replication);
    loop_timer_start(replication->timer, SECOND_MS, SECOND_MS);
}

void replication_destroy(struct replication *replication) {
    if (replication == NULL) return;
    journal_set_wake(replication->journal, NULL, NULL);
    loop_timer_destroy(replication->timer);
    loop_timer_destroy(replication->tick_timer);
    primary_link_deinit(replication);
    full_sync_deinit(replication);
    confirmation_deinit(replication);
    while (replication->waiters != NULL) {
        struct waiter *waiter = replication->waiters;
        replication->waiters = waiter->next;
        waiter_drop(waiter);
    }
    ASSERT(replication->replicas == NULL); // The network has closed all clients.
    pthread_mutex_destroy(&replication->own_writes.saving);
    pthread_mutex_destroy(&replication->deciding);
    pthread_mutex_destroy(&replication->lock);
    mem_free(replication);
}
