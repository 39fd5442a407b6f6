#include <stdio.h>

#include "server/base/number.h"
#include "server/base/sentinel_channel.h"
#include "server/command/value_bytes.h"
#include "server/dispatch/execution/acquire_internal.h"
#include "server/dispatch/execution/admit_internal.h"
#include "server/dispatch/execution/budget_check.h"
#include "server/dispatch/execution/commit_internal.h"
#include "server/dispatch/execution/fence_internal.h"
#include "server/dispatch/execution/resolve_internal.h"
#include "server/dispatch/session/long_reply.h"
#include "server/dispatch/session/queue_internal.h"
#include "server/keyspace/positions.h"

enum {
    /* Another module needs some keys unchanged for a while. */
    KEYS_IN_USE = ADMISSION_HOLD | ADMISSION_LONG_REPLY,
    PAUSES = PAUSE_BITS | ADMISSION_STALLED | ADMISSION_AWAITS_REPLICAS,
    /* A command that is only queued does not wait for these. Its EXEC does. */
    WAITS = ADMISSION_FENCE | ADMISSION_SLOTS_LEAVE | KEYS_IN_USE | ADMISSION_BUS_FULL | PAUSES,
    /* All that concerns a command that is queued here and may run on another node. */
    OF_QUEUE_ALONE = ADMISSION_ACCESS | ADMISSION_SUBSCRIBER | ADMISSION_IN_MULTI | ADMISSION_BUSY |
                     ADMISSION_QUEUE,
    /* Reasons why this node's data can't change. What the cluster shares still can. */
    NO_WRITES_HERE = ADMISSION_DISK_ERROR | ADMISSION_LOG_ERROR | ADMISSION_FEW_REPLICAS |
                     ADMISSION_ACKS | ADMISSION_READ_ONLY | ADMISSION_STALE,
};

/* -- which checks concern a command -- */

static bool is_named(const struct command *row, const char *name) {
    return row->container == NULL && strcmp(row->name, name) == 0;
}

/* A RESP2 subscriber can't tell replies from messages, so it may only use commands whose replies look
 * like messages. */
static bool suits_subscriber(const struct command *row) {
    bool changes_subscriptions = (row->flags & COMMAND_PUBSUB) != 0 && row->container == NULL &&
                                 !is_named(row, "publish") && !is_named(row, "spublish");
    return changes_subscriptions || is_named(row, "ping") || is_named(row, "quit") ||
           is_named(row, "reset");
}

/* Only a running script knows whether it writes its keys. */
static bool may_change_keys(const struct command *row, uint64_t flags) {
    bool runs_scripts = row->group == GROUP_SCRIPTING || command_is_exec(row);
    return (flags & COMMAND_WRITE) != 0 || (runs_scripts && (flags & COMMAND_MAY_REPLICATE) != 0);
}

static bool may_have_long_reply(const struct command *row) {
    return (row->flags & (COMMAND_FAST | COMMAND_SHARES)) == 0 && row->group != GROUP_SCRIPTING;
}

uint32_t admit_checks_of(const struct command_entry *entry, uint64_t flags) {
    const struct command *row = entry->row;
    bool reads = (flags & COMMAND_READONLY) != 0;
    bool writes = (flags & COMMAND_WRITE) != 0;
    bool replicates = (flags & COMMAND_MAY_REPLICATE) != 0;
    uint32_t checks = ADMISSION_ACCESS | ADMISSION_HOLD_ALL | ADMISSION_HAND_OVER;
    if (!suits_subscriber(row)) checks |= ADMISSION_SUBSCRIBER;
    if ((flags & COMMAND_NO_MULTI) != 0) checks |= ADMISSION_IN_MULTI;
    // CLIENT LIST and CLIENT KILL help to find a script that is over its time.
    bool helps_operator = (flags & COMMAND_BESIDE_LONG) != 0 && row->group == GROUP_CONNECTION;
    if ((flags & COMMAND_ALLOW_BUSY) == 0 && !helps_operator) checks |= ADMISSION_BUSY;
    if (reads || writes) checks |= ADMISSION_REDIRECT;
    if (entry->has_keys || command_covers_database(row))
        checks |= ADMISSION_SLOTS_LEAVE | ADMISSION_CLUSTER;
    if ((command_memory_flags(flags) & COMMAND_DENY_OOM) != 0 || budget_concerns(row))
        checks |= ADMISSION_MEMORY;
    if (writes || is_named(row, "ping")) checks |= ADMISSION_DISK_ERROR | ADMISSION_LOG_ERROR;
    if (writes) checks |= ADMISSION_FEW_REPLICAS | ADMISSION_ACKS | ADMISSION_READ_ONLY;
    if ((flags & COMMAND_STALE) == 0) checks |= ADMISSION_STALE;
    if ((flags & COMMAND_LOADING) == 0) checks |= ADMISSION_LOADING;
    if ((flags & COMMAND_NO_ASYNC_LOADING) != 0) checks |= ADMISSION_ASYNC_LOADING;
    if (reads || writes || replicates) checks |= ADMISSION_STREAM_READER;
    if (entry->has_keys || may_change_keys(row, flags)) checks |= ADMISSION_FENCE;
    if (may_change_keys(row, flags)) checks |= KEYS_IN_USE;
    if (reads && may_have_long_reply(row)) checks |= ADMISSION_LONG_REPLY;
    if (replicates && (flags & COMMAND_PUBSUB) != 0) checks |= ADMISSION_BUS_FULL;
    if (writes || replicates)
        checks |= ADMISSION_PAUSE_WRITES | ADMISSION_STALLED | ADMISSION_AWAITS_REPLICAS;
    if ((flags & COMMAND_TRANSACTION) == 0) checks |= ADMISSION_PAUSE_ALL | ADMISSION_QUEUE;
    return checks;
}

/* The checks that the session is exempt from. */
static uint32_t exemptions(const struct session *session, const struct command *row) {
    uint32_t exempt = 0;
    if (UNLIKELY(session->transaction != NULL) && !command_is_exec(row))
        exempt = session->forwarding == FORWARDING_CLIENT ? ~(uint32_t)OF_QUEUE_ALONE : WAITS;
    // Such a client reads no data of this node, and may subscribe to shard channels of any slot.
    if (UNLIKELY(session->forwarding == FORWARDING_CLIENT))
        exempt |= ADMISSION_STALE | ADMISSION_FENCE | ADMISSION_SLOTS_LEAVE | ADMISSION_CLUSTER |
                  ADMISSION_HAND_OVER;
    if (LIKELY(session->kind == SESSION_NORMAL) || session->kind == SESSION_IMPORTER) return exempt;
    if (session->kind == SESSION_REPLICA) return exempt | PAUSES;
    // History and the server's own commands are never refused. A primary's stream can wait.
    uint32_t kept = ADMISSION_IN_MULTI | ADMISSION_QUEUE;
    if (session->can_wait) kept |= ADMISSION_PAUSE_WRITES;
    return exempt | ~kept;
}

static uint32_t adjust_for_sharing(const struct command_context *context, uint32_t checks) {
    const struct dispatcher *dispatcher = context->worker->dispatcher;
    if (dispatcher->hooks.is_shared == NULL || context->session->kind != SESSION_NORMAL ||
        !dispatcher->hooks.is_shared(dispatcher->modules->cluster, context->command))
        return checks;
    if (context->session->transaction != NULL) checks |= ADMISSION_IN_MULTI;
    // A standby's libraries come from its follower.
    if (databases_are_standby(context->databases) && !context->session->is_import_source)
        return checks;
    return checks & ~(uint32_t)NO_WRITES_HERE;
}

/* -- the checks -- */

static enum outcome refuse(const struct command_context *context, const char *text) {
    reply_refusal(context->reply, context->command, text);
    return OUTCOME_REFUSED;
}

static enum outcome defer(const struct command_context *context, enum wait_reason reason) {
    return outcome_defer(context->session, reason);
}

static enum outcome defer_if(bool must_wait, const struct command_context *context,
                             enum wait_reason reason) {
    return must_wait ? defer(context, reason) : OUTCOME_RUN;
}

enum outcome admit_check_users(const struct dispatcher *dispatcher, struct session *session,
                               const struct command *row) {
    uint32_t admission = admission_now(dispatcher);
    if (LIKELY((admission & ADMISSION_ACCESS) == 0)) return OUTCOME_RUN;
    // No user can change before a long script has ended, and somebody may have to kill it.
    bool is_busy = (admission & ADMISSION_BUSY) != 0;
    if (is_busy && (row->flags & COMMAND_ALLOW_BUSY) != 0) return OUTCOME_RUN;
    const char *text = is_busy ? dispatcher->scripts.busy_text
                               : dispatcher->hooks.refuse_client(dispatcher->modules->cluster);
    if (text == NULL) return outcome_defer(session, WAIT_USERS);
    if ((admission & ADMISSION_HOLD_ALL) != 0) return outcome_defer(session, WAIT_PAUSE);
    if (session->awaits_owners) return outcome_defer(session, WAIT_OWNER);
    // Scripts wait for this before they start the next node, without which there is no majority.
    if (is_named(row, "ping")) return OUTCOME_RUN;
    reply_refusal(&session->reply, row, text);
    return OUTCOME_REFUSED;
}

static enum outcome check_access(const struct command_context *context) {
    const struct dispatcher *dispatcher = context->worker->dispatcher;
    struct session *session = context->session;
    // The client may have been killed while the command waited for its locks. It is closed, not retried.
    if (UNLIKELY(session->close_now) && session->kind == SESSION_NORMAL)
        return outcome_defer(session, WAIT_WORLD);
    enum outcome outcome = admit_check_users(dispatcher, session, context->command);
    if (UNLIKELY(outcome != OUTCOME_RUN)) return outcome;
    // Its user may have been deleted while the command waited for its locks.
    if (needs_authentication(session, context->command)) return refuse(context, NOT_AUTHENTICATED);
    if (UNLIKELY(session->access == SESSION_ACCESS_NONE)) return OUTCOME_RUN;
    enum access_verdict verdict =
        access_check_request(dispatcher, session, context->request, false);
    if (LIKELY(verdict == ACCESS_GRANTED)) return OUTCOME_RUN;
    access_reply_denied(dispatcher, session, context->command, verdict, context->reply);
    return OUTCOME_REFUSED;
}

static enum outcome check_subscriber(const struct command_context *context) {
    if (!session_is_subscriber(context->session) || reply_is_resp3(context->reply))
        return OUTCOME_RUN;
    reply_refusal_naming(context->reply, context->command, "Can't execute",
                         ": only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
                         "allowed in this context");
    return OUTCOME_REFUSED;
}

/* A command that has got its slots is not in the way of a slow script. Those without keys get the
 * error, since clients and sentinels find such a script by PING. Sentinels may then replace this server
 * without being able to notify it, so it takes no writes if it has any. */
static enum outcome check_busy(const struct command_context *context, const struct plan *plan) {
    struct dispatcher *dispatcher = context->worker->dispatcher;
    const struct script_state *scripts = &dispatcher->scripts;
    uint64_t began_us = scripts->busy_began_us;
    bool refuses_all = scripts->busy_for_all_count > 0 ||
                       (began_us != 0 && scripts->refused_demotion_us == began_us);
    bool may_be_lost = scripts->has_sentinels && may_change_keys(context->command, plan->flags);
    if (context->worker->guard.slot_count > 0 && !refuses_all && !may_be_lost) return OUTCOME_RUN;
    fence_note_busy_refusal(dispatcher, context->session, context->request);
    return refuse(context, scripts->busy_text);
}

/* A replica outside a cluster redirects writes, and reads unless the client has said READONLY. */
static enum outcome check_redirect(const struct command_context *context, const struct plan *plan) {
    const struct dispatcher *dispatcher = context->worker->dispatcher;
    uint32_t role = admission_now(dispatcher) & (ADMISSION_REPLICA | ADMISSION_CLUSTER);
    bool is_allowed = context->session->is_readonly && (plan->flags & COMMAND_WRITE) == 0;
    if (role != ADMISSION_REPLICA || is_allowed) return OUTCOME_RUN;
    // Until the target of a FAILOVER has taken over, it would redirect the client back.
    if (dispatcher->pauses[PAUSE_BY_FAILOVER].end_ms != 0) return defer(context, WAIT_PAUSE);
    char address[300];
    dispatcher->hooks.primary_address(dispatcher->modules->replication, address, sizeof(address));
    reply_error_format(context->reply, "REDIRECT %s", address); // EXEC gets it unchanged, too.
    return OUTCOME_REFUSED;
}

static enum outcome check_leaving(const struct command_context *context, const struct plan *plan) {
    const struct dispatcher *dispatcher = context->worker->dispatcher;
    unsigned use = may_change_keys(context->command, plan->flags) ? SLOT_USE_WRITES : 0;
    // A hand-over waits for such a script, so a stream of long ones must not starve it.
    if (plan->uses_any_slot)
        use |= SLOT_USE_ANY_SLOT |
               (plan->scripts_ns >= LONG_COMMAND_US * UINT64_C(1000) ? SLOT_USE_IS_LONG : 0);
    return defer_if(dispatcher->hooks.is_leaving(dispatcher->modules->cluster, plan->keys,
                                                 plan->key_count, use),
                    context, WAIT_TOPOLOGY);
}

static enum outcome check_fence(struct command_context *context, const struct plan *plan) {
    const struct dispatcher *dispatcher = context->worker->dispatcher;
    if (!fence_stops(dispatcher, context->session, plan->keys, plan->key_count,
                     may_change_keys(context->command, plan->flags)))
        return OUTCOME_RUN;
    bool is_redirected = plan->key_count > 0 && dispatcher->hooks.redirect_fenced != NULL &&
                         dispatcher->hooks.redirect_fenced(dispatcher->modules->cluster, context,
                                                           plan->keys[0].slot);
    return is_redirected ? OUTCOME_REFUSED : defer(context, WAIT_TOPOLOGY);
}

/* Whether all keys lie in one slot, which this node serves and which does not move. */
static inline bool is_at_home(const struct dispatch_worker *worker, const struct plan *plan) {
    const struct dispatcher *dispatcher = worker->dispatcher;
    const void *route = databases_slot(dispatcher->databases, plan->keys[0].slot)->route;
    return (plan->lock_count == 1 || worker->guard.slot_count == 1) &&
           (plan->flags & COMMAND_ASKING) == 0 && worker_serves_route(worker, route);
}

/* Whether the command works only while one node has all its slots. */
static bool needs_slots_together(const struct command_context *context, const struct plan *plan) {
    const struct command *row = context->command;
    if (context->session->forwarding != FORWARDING_STREAM ||
        transaction_would_queue(context->session, row) || command_can_be_split(row))
        return false;
    for (uint32_t i = 1; i < plan->lock_count; i++) {
        if (plan->keys[i].slot != plan->keys[0].slot) return true;
    }
    return false;
}

static COLD enum outcome check_moved_keys(const struct command_context *context) {
    struct session *session = context->session;
    if (session->transaction != NULL || !command_covers_database(context->command) ||
        (context->command->flags & COMMAND_WRITE) != 0)
        return OUTCOME_RUN;
    const char *text = context->worker->dispatcher->hooks.refuse_moved(session);
    return text == NULL ? OUTCOME_RUN : refuse(context, text);
}

/* Only a primary can answer a query in a transaction, so a replica sends the client there. */
static enum outcome check_queued_queries(struct command_context *context, const struct plan *plan) {
    if (LIKELY((plan->flags & COMMAND_FANS_OUT) == 0) ||
        !transaction_is_executed_by(context->session, context->command))
        return OUTCOME_RUN;
    const struct dispatcher *dispatcher = context->worker->dispatcher;
    bool is_answered =
        dispatcher->hooks.redirect(dispatcher->modules->cluster, context, plan->flags, NULL, 0);
    return is_answered ? OUTCOME_REFUSED : OUTCOME_RUN;
}

static enum outcome check_cluster(struct command_context *context, const struct plan *plan) {
    if (plan->key_count == 0)
        return context->session->forwarding == FORWARDING_STREAM
                   ? check_moved_keys(context)
                   : check_queued_queries(context, plan);
    if (LIKELY(is_at_home(context->worker, plan))) return OUTCOME_RUN;
    const struct dispatcher *dispatcher = context->worker->dispatcher;
    // The cluster's health may be as outdated as the route, and CLUSTERDOWN would hide the new owner.
    if (UNLIKELY(fence_covers_slot(dispatcher, plan->keys[0].slot)) &&
        dispatcher->hooks.redirect_fenced != NULL &&
        dispatcher->hooks.redirect_fenced(dispatcher->modules->cluster, context,
                                          plan->keys[0].slot))
        return OUTCOME_REFUSED;
    if (dispatcher->hooks.is_arriving(dispatcher->modules->cluster, context, plan->flags,
                                      plan->keys[0].slot))
        return defer(context, WAIT_TOPOLOGY);
    bool is_answered = dispatcher->hooks.redirect(dispatcher->modules->cluster, context,
                                                  plan->flags, plan->keys, plan->key_count);
    if (is_answered) return OUTCOME_REFUSED;
    // An offloaded request was counted on its worker.
    context->worker->stats.cross_slot_commands +=
        context->worker->offload == NULL && needs_slots_together(context, plan);
    return check_queued_queries(context, plan);
}

/* A script, or a command that names another database: it may write more than its keys. */
static bool reaches_other_keys(const struct command *row) {
    if (row->group == GROUP_SCRIPTING) return (row->flags & COMMAND_MAY_REPLICATE) != 0;
    return row->databases != DATABASES_SELECTED && row->databases != DATABASES_ALL;
}

/* In a cluster, only a script with the serial lock or the world can go beyond its declared slots. */
static bool keeps_to_one_slot(const struct command_context *context) {
    const struct guard *guard = &context->worker->guard;
    return databases_is_cluster(context->databases) && !guard->has_serial &&
           guard->kind != GUARD_WORLD;
}

/* Such a command waits for all held keys that it can reach. */
static enum outcome check_holds(const struct command_context *context, const struct plan *plan) {
    struct holds *holds = &context->worker->dispatcher->holds;
    const struct session *session = context->session;
    if (holds_block(holds, session->db, plan->keys, plan->key_count, session->hold))
        return defer(context, WAIT_HELD_KEY);
    // A forwarded flush must not end while a key is on its way to another node.
    bool is_flush = session->forwarding == FORWARDING_STREAM && plan->key_count == 0;
    bool reaches = is_flush || reaches_other_keys(context->command);
    for (uint32_t i = 0; !reaches && i < transaction_queued(session); i++)
        reaches = reaches_other_keys(session->transaction->commands[i].entry->row);
    uint32_t slot = keeps_to_one_slot(context) ? plan->slot : SLOT_COUNT;
    return defer_if(reaches && holds_block_slot(holds, slot), context, WAIT_HELD_KEY);
}

static enum outcome check_long_replies(const struct command_context *context,
                                       const struct plan *plan) {
    struct dispatcher *dispatcher = context->worker->dispatcher;
    bool must_wait =
        may_change_keys(context->command, plan->flags)
            ? long_reply_blocks_write(dispatcher, context->session, plan->keys, plan->key_count)
            : long_reply_blocks_read(dispatcher, plan->keys, plan->key_count);
    return defer_if(must_wait, context, WAIT_READER);
}

/* Concerns all commands whose replies may need the read lease. */
static enum outcome check_hand_over(const struct command_context *context,
                                    const struct plan *plan) {
    struct dispatch_worker *worker = context->worker;
    bool may_read = worker->guard.slot_count > 0 || worker->guard.is_heavy || plan->key_count > 0 ||
                    flags_use_data(plan->flags) || command_is_exec(context->command);
    return defer_if(may_read &&
                        dispatcher_delays_read(worker->dispatcher, context->session->durability),
                    context, WAIT_PAUSE);
}

/* In a cluster the primaries store a change of a search index, and any node can coordinate it. */
static bool only_coordinates(const struct command_context *context) {
    const struct command *row = context->command;
    return (row->categories & CATEGORY_SEARCH) != 0 && !context->request->entry->has_keys &&
           databases_is_cluster(context->databases) && !databases_are_standby(context->databases) &&
           context->session->transaction == NULL;
}

static bool queries_all_shards(const struct command_context *context) {
    const struct command *row = context->command;
    return (row->flags & COMMAND_FANS_OUT) != 0 && row->container == NULL &&
           databases_is_cluster(context->databases) && context->session->transaction == NULL;
}

/* Clients send queries and changes of indexes to any node, so a replica's own trouble must not fail them. */
static COLD enum outcome redirect_or_refuse(struct command_context *context, const char *text) {
    const struct dispatcher *dispatcher = context->worker->dispatcher;
    uint64_t flags = context->command->flags;
    bool suits_any_node =
        (flags & COMMAND_WRITE) != 0 ? only_coordinates(context) : queries_all_shards(context);
    bool is_redirected = suits_any_node && dispatcher->hooks.redirect(dispatcher->modules->cluster,
                                                                      context, flags, NULL, 0);
    return is_redirected ? OUTCOME_REFUSED : refuse(context, text);
}

static NOINLINE enum outcome check_memory(struct command_context *context,
                                          const struct plan *plan) {
    char text[BUDGET_ERROR_SIZE];
    bool may_wait =
        request_may_be_braked(context->worker, context->session, context->request, plan);
    enum budget_verdict verdict = budget_admit(context, may_wait, text);
    if (verdict == BUDGET_REFUSED) return refuse(context, text);
    if (verdict == BUDGET_UNDECIDED) return defer(context, WAIT_BRAKE);
    if ((command_memory_flags(plan->flags) & COMMAND_DENY_OOM) == 0) return OUTCOME_RUN;
    // The worker's flag is current only while data has a bound.
    if (!context->worker->is_out_of_memory ||
        (admission_now(context->worker->dispatcher) & ADMISSION_MEMORY) == 0)
        return OUTCOME_RUN;
    return redirect_or_refuse(context, "OOM command not allowed when used memory > 'maxmemory'.");
}

/* A primary of a standby cluster takes only its follower's writes, and those that move slots. */
static COLD enum outcome check_read_only(struct command_context *context, const struct plan *plan) {
    const struct dispatcher *dispatcher = context->worker->dispatcher;
    const struct command *row = context->command;
    if (only_coordinates(context)) return OUTCOME_RUN;
    if ((admission_now(dispatcher) & ADMISSION_REPLICA) != 0 ||
        !databases_are_standby(context->databases))
        return refuse(context, "READONLY You can't write against a read only replica.");
    if (context->session->kind == SESSION_IMPORTER ||
        (row->flags & (COMMAND_SYSTEM | COMMAND_ADMIN)) == (COMMAND_SYSTEM | COMMAND_ADMIN) ||
        strcmp(row->name, "trimslots") == 0)
        return OUTCOME_RUN;
    bool moves_keys =
        ((row->flags & COMMAND_ASKING) != 0 || is_named(row, "migrate")) && plan->key_count > 0 &&
        !dispatcher->hooks.has_all_keys(dispatcher->modules->cluster, plan->keys[0].slot);
    if (!moves_keys) return refuse(context, STANDBY_READONLY_ERROR);
    // Or an expired key would never leave. The slot is copied again anyway.
    context->is_primary = true;
    return OUTCOME_RUN;
}

static enum outcome queue(const struct command_context *context, const struct plan *plan) {
    struct session *session = context->session;
    transaction_queue(session, context->request->entry, plan->class, context->argv, context->argc);
    session->transaction->checks |= plan->checks & ~(uint32_t)ADMISSION_QUEUE;
    // Commands that follow a SELECT are checked against the database that it names.
    int64_t db;
    if (context->command->databases == DATABASES_FIRST && number_parse_i64(context->argv[1], &db) &&
        db >= 0 && db < context_database_count(context))
        session->transaction->db = (uint32_t)db;
    reply_simple(context->reply, "QUEUED");
    return OUTCOME_QUEUED;
}

/* A sentinel's pings follow its hello on one connection. If that waited while writes do, the sentinels
 * would find this node silent, and replace it by a replica that may lack writes. */
static bool is_sentinel_hello(const struct command_context *context) {
    return context->session->kind == SESSION_NORMAL && is_named(context->command, "publish") &&
           bytes_equal_text(context->argv[1], SENTINEL_HELLO_CHANNEL);
}

/* The state that `bit` names is present, and it concerns the command. */
static inline enum outcome check(struct command_context *context, const struct plan *plan,
                                 uint32_t bit) {
    struct dispatcher *dispatcher = context->worker->dispatcher;
    switch (bit) {
    case ADMISSION_ACCESS:
        return check_access(context);
    case ADMISSION_SUBSCRIBER:
        return check_subscriber(context);
    case ADMISSION_IN_MULTI:
        return refuse(context, "ERR Command not allowed inside a transaction");
    case ADMISSION_BUSY:
        return check_busy(context, plan);
    case ADMISSION_REDIRECT:
        return check_redirect(context, plan);
    case ADMISSION_SLOTS_LEAVE:
        return check_leaving(context, plan);
    case ADMISSION_CLUSTER:
        return check_cluster(context, plan);
    case ADMISSION_MEMORY:
        return has_memory(context) ? OUTCOME_RUN : check_memory(context, plan);
    case ADMISSION_DISK_ERROR:
    case ADMISSION_LOG_ERROR:
        return redirect_or_refuse(context, dispatch_disk_error(dispatcher));
    case ADMISSION_FEW_REPLICAS:
    case ADMISSION_ACKS:
        if ((admission_now(dispatcher) & ADMISSION_AWAITS_REPLICAS) != 0)
            return defer(context, WAIT_REPLICAS);
        if (!dispatch_lacks_replicas(dispatcher, context->session)) return OUTCOME_RUN;
        return refuse(context, "NOREPLICAS Not enough good replicas to write.");
    case ADMISSION_READ_ONLY:
        return check_read_only(context, plan);
    case ADMISSION_STALE:
        return redirect_or_refuse(
            context, "MASTERDOWN Link with MASTER is down and replica-serve-stale-data "
                     "is set to 'no'.");
    case ADMISSION_LOADING:
    case ADMISSION_ASYNC_LOADING:
        // A replica forwards commands while it loads, so health checks such as PING must succeed.
        if (context->session->forwarding == FORWARDING_CLIENT &&
            context->command->group == GROUP_CONNECTION &&
            (admission_now(dispatcher) & ADMISSION_REPLICA) != 0)
            return OUTCOME_RUN;
        return redirect_or_refuse(context, DISPATCH_LOADING_ERROR);
    case ADMISSION_STREAM_READER:
        return refuse(context, "ERR Replica can't interact with the keyspace");
    case ADMISSION_HOLD:
        return check_holds(context, plan);
    case ADMISSION_LONG_REPLY:
        return check_long_replies(context, plan);
    case ADMISSION_QUEUE:
        return queue(context, plan);
    case ADMISSION_HAND_OVER:
        return check_hand_over(context, plan);
    case ADMISSION_FENCE:
        return check_fence(context, plan);
    case ADMISSION_BUS_FULL:
        return defer(context, WAIT_BUS);
    case ADMISSION_AWAITS_REPLICAS:
        return defer_if(!is_sentinel_hello(context), context, WAIT_REPLICAS);
    case ADMISSION_PAUSE_WRITES:
        return defer_if(!is_sentinel_hello(context), context, WAIT_PAUSE);
    default: // HOLD_ALL, STALLED and PAUSE_ALL.
        return defer(context, WAIT_PAUSE);
    }
}

NOINLINE enum outcome admit_check_each(struct command_context *context, const struct plan *plan,
                                       uint32_t checks) {
    checks &= ~exemptions(context->session, context->command);
    if (UNLIKELY(context->command->container != NULL)) checks = adjust_for_sharing(context, checks);
    for (; checks != 0; checks &= checks - 1) {
        enum outcome outcome = check(context, plan, checks & -checks); // The lowest bit.
        if (outcome != OUTCOME_RUN) return outcome;
    }
    return OUTCOME_RUN;
}
