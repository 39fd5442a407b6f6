#include "server/cluster/cluster.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/thread.h"
#include "server/cluster/confirmation.h"
#include "server/cluster/node.h"
#include "server/cluster/sharing_host.h"
#include "server/dispatch/stats/slot_costs.h"
#include "server/journal/journal.h"
#include "server/pubsub/pubsub.h"
#include "server/replication/replication.h"
#include "server/snapshot/snapshot.h"
#include "server/waiting/session_host.h"

enum { PORT_MAX = 65535, TRANSACTION_MAX_S = 1, OUTGOING_MAX = 10000 };

void cluster_lock(struct cluster *cluster) {
    pthread_mutex_lock(&cluster->lock);
}

void cluster_unlock(struct cluster *cluster) {
    pthread_mutex_unlock(&cluster->lock);
}

struct bus_now cluster_now(void) {
    return (struct bus_now){clock_monotonic_ms(), clock_wall_ms()};
}

/* -- effects of a step; the lock is held -- */

static void queue_outgoing(struct cluster *cluster, const struct bus_effect *effect) {
    if (effect->type == BUS_EFFECT_SEND && effect->packet->is_message &&
        !links_admit_message(cluster, effect->link, effect->packet->len))
        return;
    struct outgoing *outgoing = mem_alloc_zero(sizeof(*outgoing));
    outgoing->type = effect->type;
    outgoing->link = effect->link;
    outgoing->promise = cluster->last_promise;
    if (effect->type == BUS_EFFECT_SEND) outgoing->packet = bus_packet_ref(effect->packet);
    if (effect->type == BUS_EFFECT_CONNECT) {
        snprintf(outgoing->ip, sizeof(outgoing->ip), "%s", effect->ip);
        outgoing->port = effect->port;
    }
    if (cluster->outgoing_last == NULL) {
        cluster->outgoing_first = outgoing;
    } else {
        cluster->outgoing_last->next = outgoing;
    }
    cluster->outgoing_last = outgoing;
    cluster->outgoing_count++;
}

static void queue_pending(struct cluster *cluster, const struct bus_effect *effect) {
    struct pending_effect *pending = mem_alloc_zero(sizeof(*pending));
    pending->type = effect->type;
    switch (effect->type) {
    case BUS_EFFECT_BECOME_REPLICA:
        snprintf(pending->ip, sizeof(pending->ip), "%s", effect->primary_ip);
        pending->port = effect->primary_port;
        pending->full_resync = effect->full_resync;
        pending->follow_number = effect->follow_number;
        cluster->pending_promise = cluster->last_promise;
        break;
    case BUS_EFFECT_BECOME_PRIMARY:
    case BUS_EFFECT_FLUSH_DATASET:
        // From before this step, in which a reset has forgotten the primary.
        pending->has_other_copy = cluster->copy.has_other_copy;
        cluster->pending_promise = cluster->last_promise;
        break;
    case BUS_EFFECT_DELETE_KEYS:
        cluster->pending_promise = cluster->last_promise;
        pending->slots = mem_alloc(BUS_SLOT_BYTES);
        memcpy(pending->slots, cluster->effects.deleted_keys, BUS_SLOT_BYTES);
        break;
    case BUS_EFFECT_ANSWER:
        if (cluster->step_promise != 0) cluster->pending_promise = cluster->step_promise;
        answers_note(cluster, effect);
        break;
    case BUS_EFFECT_PAUSE_WRITES:
        pending->until_mono_ms = effect->until_mono_ms;
        break;
    case BUS_EFFECT_DROP_CHANNELS:
        pending->slots = mem_alloc(BUS_SLOT_BYTES);
        memcpy(pending->slots, cluster->effects.dropped_channels, BUS_SLOT_BYTES);
        break;
    case BUS_EFFECT_MET:
        snprintf(pending->ip, sizeof(pending->ip), "%s", effect->ip);
        pending->port = effect->port;
        pending->result = effect->result;
        break;
    default:
        break;
    }
    if (cluster->pending_last == NULL) {
        cluster->pending_first = pending;
    } else {
        cluster->pending_last->next = pending;
    }
    cluster->pending_last = pending;
}

static void note_changed_slots(struct cluster *cluster) {
    for (unsigned i = 0; i < BUS_SLOT_BYTES; i++)
        cluster->changed_slots[i] |= cluster->effects.routes[i];
    cluster->has_changed_slots = true;
}

static void take_effect(struct cluster *cluster, const struct bus_effect *effect) {
    switch (effect->type) {
    case BUS_EFFECT_PERSIST:
        promises_note(cluster, effect->must_fsync);
        break;
    case BUS_EFFECT_SEND:
    case BUS_EFFECT_CONNECT:
    case BUS_EFFECT_CLOSE:
        queue_outgoing(cluster, effect);
        break;
    case BUS_EFFECT_WRITE_LOG:
        async_file_write(cluster->log_file, effect->log_bytes, effect->replaces_log,
                         cluster->last_promise);
        break;
    case BUS_EFFECT_ASK_ACKS:
        break;
    case BUS_EFFECT_LOOK_UP:
        names_look_up(cluster, effect);
        break;
    case BUS_EFFECT_NOTE:
        sharing_take_note(cluster->sharing, effect);
        break;
    case BUS_EFFECT_ROUTES:
        note_changed_slots(cluster);
        break;
    case BUS_EFFECT_NODE_CHANGED:
        cluster->has_changed_nodes = true;
        break;
    case BUS_EFFECT_LOG:
        log_write(effect->level, "%s", effect->text);
        break;
    case BUS_EFFECT_DELIVER:
        pubsub_publish(cluster->made_of.modules->pubsub, effect->channel, effect->message,
                       effect->is_shard);
        break;
    default:
        queue_pending(cluster, effect);
        break;
    }
}

static void take_effects(struct cluster *cluster) {
    for (size_t i = 0; i < cluster->effects.count; i++)
        take_effect(cluster, &cluster->effects.list[i]);
}

static struct bus_facts tell_facts(struct cluster *cluster) {
    struct replication_facts from;
    // First, so that the link is of this change of primary or of a later one.
    uint64_t follow_number = atomic_load(&cluster->follow_number);
    replication_facts_read(cluster->made_of.modules->replication, &from);
    struct bus_facts facts = {
        .repl_offset = from.offset,
        .replicates = from.replicates,
        .follow_number = follow_number,
        .primary_link = from.primary_link_up  ? BUS_PRIMARY_LINKED
                        : from.primary_was_up ? BUS_PRIMARY_LOST
                                              : BUS_PRIMARY_NEVER_LINKED,
        .stream_number = from.stream_number,
        .has_heard_primary = from.primary_heard_mono_ms != 0,
        .primary_heard_mono_ms = from.primary_heard_mono_ms,
        .data_are_incomplete = from.data_are_incomplete,
        .awaits_proof_mono_ms = from.awaits_proof_mono_ms,
        .stopping_mono_ms = cluster->stopping_ms,
        .shares_state = sharing_needs_log(cluster->sharing),
    };
    cluster_confirmation_fill_facts(cluster->confirmation, &facts);
    bus_set_facts(cluster->bus, &facts);
    return facts;
}

/* A rolling restart stops the primary as soon as its replica is ready. So a replica is ready only when
 * it can take over. */
static bool awaits_sync(const struct bus *bus, const struct bus_facts *facts) {
    struct bus_node_view me;
    struct bus_member_view member;
    if (bus_epochs_view(bus).is_primary) return false;
    if (!facts->replicates) return true;
    if (!facts->confirms_all || !bus_is_bound(bus) || bus_config_view(bus)->replica_no_failover)
        return false;
    bus_node_view_at(bus, 0, &me);
    return !bus_member_view(bus, &me.id, &member) || strcmp(member.standing, "in-sync") != 0;
}

/* Such a node serves no key and can have no replica. Tools give it the cluster's functions before
 * they let it join. */
static bool is_unjoined(const struct bus *bus) {
    struct bus_node_view me;
    if (bus_node_count(bus) > 1) return false;
    bus_node_view_at(bus, 0, &me);
    return me.slot_count == 0;
}

static void set_awaits_successor(struct cluster *cluster, bool awaits) {
    atomic_store(&cluster->awaits_successor, awaits);
    replication_refuse_replicas(cluster->made_of.modules->replication, awaits);
}

enum bus_result cluster_step(struct cluster *cluster, const struct bus_input *input) {
    replication_begin_decision(cluster->made_of.modules->replication);
    const struct bus_facts facts = tell_facts(cluster);
    // The link to the primary may have ended since the last step.
    if (input->type == BUS_INPUT_COMMAND) cluster->copy = bus_copy_view(cluster->bus);
    cluster->step_promise = 0;
    cluster->effects.wants_debug = log_is_enabled(LOG_LEVEL_VERBOSE);
    enum bus_result result =
        bus_step(cluster->bus, input, cluster_now(), &cluster->rng, &cluster->effects);
    replication_end_decision(cluster->made_of.modules->replication,
                             bus_epochs_view(cluster->bus).is_primary);
    cluster_confirmation_publish(cluster->confirmation);
    if (bus_is_taking_over(cluster->bus)) atomic_store(&cluster->is_taking_over, true);
    if (input->type != BUS_INPUT_PUBLISH)
        cluster->will_await_sync = awaits_sync(cluster->bus, &facts);
    take_effects(cluster);
    cluster->copy = bus_copy_view(cluster->bus);
    replication_note_copy(cluster->made_of.modules->replication, cluster->copy.has_left_shard,
                          cluster->copy.has_other_copy);
    sharing_note_step(cluster->sharing);
    replication_prove_primary(cluster->made_of.modules->replication,
                              bus_primary_proven_mono_ms(cluster->bus),
                              bus_primary_is_gone(cluster->bus));
    // A refusal begins at once. It ends when the new role is applied.
    if (bus_awaits_successor(cluster->bus)) set_awaits_successor(cluster, true);
    replication_waive_acks(cluster->made_of.modules->replication, is_unjoined(cluster->bus));
    return result;
}

static void flush_posted(void *arg) {
    links_flush(arg);
}

void cluster_renew_certainty(struct cluster *cluster) {
    atomic_store(&cluster->awaits_sync, cluster->will_await_sync);
    set_awaits_successor(cluster, bus_awaits_successor(cluster->bus));
    atomic_store(&cluster->certain_until_ms, bus_certain_until_mono_ms(cluster->bus));
    if (!atomic_load(&cluster->is_taking_over) || bus_is_taking_over(cluster->bus)) return;
    atomic_store(&cluster->is_taking_over, false);
    session_host_retry_paused(cluster->made_of.modules->host);
}

/* On the bus's thread. */
static void plan_early_tick(struct cluster *cluster, uint64_t due_ms) {
    if (due_ms == 0) return;
    uint64_t now_ms = clock_monotonic_ms();
    loop_timer_start(cluster->early_timer, due_ms > now_ms ? due_ms - now_ms : 1, 0);
}

void cluster_after_steps(struct cluster *cluster, bool is_bus_thread) {
    cluster_lock(cluster);
    uint64_t due_ms = bus_due_mono_ms(cluster->bus);
    bool has_more = !cluster_is_applied(cluster) || sharing_is_due(cluster->sharing);
    if (!has_more && !cluster->is_apply_posted) cluster_renew_certainty(cluster);
    bool must_apply = has_more && !cluster->is_apply_posted;
    bool must_flush = !is_bus_thread && links_can_flush(cluster) && !cluster->is_flush_posted;
    if (must_apply) cluster->is_apply_posted = true;
    if (must_flush) cluster->is_flush_posted = true;
    cluster_unlock(cluster);
    if (must_apply) loop_post(cluster->made_of.node_loop, cluster_apply_posted, cluster);
    if (must_flush) loop_post(cluster->loop, flush_posted, cluster);
    if (!is_bus_thread) return;
    plan_early_tick(cluster, due_ms);
    links_flush(cluster);
}

void cluster_publish(struct cluster *cluster, struct bytes channel, struct bytes message,
                     bool is_shard) {
    const struct bus_input input = {
        .type = BUS_INPUT_PUBLISH, .channel = channel, .message = message, .is_shard = is_shard};
    cluster_lock(cluster);
    cluster_step(cluster, &input);
    cluster_unlock(cluster);
    cluster_after_steps(cluster, false);
}

static void on_tick(void *arg) {
    struct cluster *cluster = arg;
    stalls_wait(cluster);
    cluster_lock_for_bus(cluster);
    cluster_step(cluster, &(struct bus_input){.type = BUS_INPUT_TICK});
    cluster_unlock(cluster);
    cluster_after_steps(cluster, true);
    links_check_limits(cluster);
    departed_tidy(cluster);
}

/* Which primary's data this node has is written to disk at once: a replica that crashes soon must
 * know it after its restart. And a replica whose primary has died stands for election only when the
 * connection has ended. */
static void on_link_changed(void *arg) {
    struct cluster *cluster = arg;
    loop_post(cluster->loop, on_tick, cluster);
}

/* -- the metadata log's file -- */

static void step_log_written(struct cluster *cluster, bool has_failed) {
    cluster_lock_for_bus(cluster);
    cluster_step(cluster,
                 &(struct bus_input){.type = BUS_INPUT_LOG_WRITTEN, .has_failed = has_failed});
    cluster_unlock(cluster);
    cluster_after_steps(cluster, true);
}

static void log_written_posted(void *cluster) {
    step_log_written(cluster, false);
}

static void log_failed_posted(void *cluster) {
    step_log_written(cluster, true);
}

static void on_log_written(void *context, bool has_failed) {
    struct cluster *cluster = context;
    loop_post(cluster->loop, has_failed ? log_failed_posted : log_written_posted, cluster);
}

/* nodes.conf says whether the node is bound, so the log's file must not be ahead of it. */
static void before_log_write(void *context, uint64_t promise) {
    const struct cluster *cluster = context;
    nodes_file_wait(cluster->nodes_file, promise);
}

static void open_log_file(struct cluster *cluster, struct buffer *out) {
    const struct async_file_events events = {
        .context = cluster,
        .before = before_log_write,
        .written = on_log_written,
        .consequence = "This node does not vote in the metadata log until it can."};
    char path[1024];
    snprintf(path, sizeof(path), "%.990s.raft", cluster->options->config_file);
    cluster->log_file = async_file_open(path, &events, out);
}

/* -- commands -- */

/* On the node's loop, which runs this when nobody has everything parked any more. */
static void end_transaction(void *arg) {
    struct cluster *cluster = arg;
    cluster_lock(cluster);
    cluster->is_in_transaction = false;
    pthread_cond_signal(&cluster->transaction_over);
    cluster_unlock(cluster);
}

/* `--cluster fix` takes a slot and then a new epoch in one EXEC. A claim of the slot's old owner in
 * between would win, and the slot's keys would be lost. A bound node hears no such claims. The lock
 * is held. */
static void begin_transaction(struct cluster *cluster) {
    if (cluster->is_in_transaction || bus_is_bound(cluster->bus)) return;
    cluster->is_in_transaction = true;
    loop_post(cluster->made_of.node_loop, end_transaction, cluster);
}

void cluster_lock_for_bus(struct cluster *cluster) {
    cluster_lock(cluster);
    if (UNLIKELY(cluster->outgoing_count > OUTGOING_MAX)) { // The disk hangs, or nearly so.
        cluster_unlock(cluster);
        promises_wait(cluster);
        cluster_lock(cluster);
    }
    if (LIKELY(!cluster->is_in_transaction)) return;
    // A limit, because heartbeats must be sent meanwhile.
    uint64_t end_us = clock_monotonic_us() + (uint64_t)TRANSACTION_MAX_S * 1000000;
    while (cluster->is_in_transaction &&
           thread_wait_until(&cluster->transaction_over, &cluster->lock, end_us))
        continue;
}

/* If a slot of the primary's stream can't be set here, the data does not differ: the bus will send
 * the slot's state. */
static void excuse(struct command_context *context, const char *error) {
    if (error[0] != '\0') // BUS_PENDING has no text.
        log_warning("The primary's CLUSTER SETSLOT can't be carried out here: %s", error);
    reply_ok(context->reply);
}

/* Returns the state that must be durable before the command of the last step is answered; 0: none.
 *
 * A reshard sends several SETSLOT for each slot, so these do not wait for their own state:
 *
 *   - SETSLOT NODE about another node: the owner announces the slot itself.
 *   - MIGRATING and IMPORTING: MIGRATE waits for the mark where deletions are durable (migrate.c).
 *   - SETSLOT NODE that completes an import: it waits for the IMPORTING mark. A node that loses the
 *     claim in a power cut still has the mark, and takes the slot again because the source has
 *     given it up.
 *
 * The lock is held. */
static uint64_t promise_of(struct cluster *cluster, const struct bus_command *command,
                           bool had_mark) {
    uint64_t promise = cluster->step_promise;
    struct bus_slot_view slot;
    switch (command->type) {
    case BUS_COMMAND_SETSLOT_MIGRATING:
    case BUS_COMMAND_SETSLOT_IMPORTING:
        if (promise != 0) atomic_store(&cluster->mark_promise, promise);
        return 0;
    case BUS_COMMAND_SETSLOT_NODE:
        bus_slot_view(cluster->bus, command->slot, &slot);
        if (!slot.is_mine) return 0;
        return had_mark ? atomic_load(&cluster->mark_promise) : promise;
    default:
        return promise;
    }
}

/* The last step has returned BUS_PENDING. False: the client is blocked; else `out` is the answer.
 * The lock is held. */
static bool await_answer(struct command_context *context, const struct bus_command *command,
                         struct bus_answer *out) {
    struct cluster *cluster = context_modules(context)->cluster;
    if (promises_can_sleep(context)) {
        answers_block_client(cluster, context->session);
        return false;
    }
    if (command->from_primary_link) return true; // Nobody reads the reply.
    buffer_deinit(&out->text);
    answers_wait(cluster, out);
    return true;
}

bool cluster_run_command(struct command_context *context, const struct bus_command *command) {
    ASSERT_PARKED();
    struct cluster *cluster = context_modules(context)->cluster;
    struct bus_input input = {.type = BUS_INPUT_COMMAND, .command = *command};
    cluster_apply(cluster, context->worker); // Earlier decisions are applied first.
    cluster_lock(cluster);
    if (context->in_transaction) begin_transaction(cluster);
    struct bus_slot_view slot;
    bus_slot_view(cluster->bus, command->slot, &slot);
    enum bus_result result = cluster_step(cluster, &input);
    uint64_t promise = promise_of(cluster, command, slot.has_import_mark);
    struct bus_answer answer;
    answer_init(&answer, result, &cluster->effects.result_args);
    bool is_meeting = command->type == BUS_COMMAND_MEET && result == BUS_OK;
    bool is_answered_later =
        is_meeting ? meetings_await(context, command)
                   : result == BUS_PENDING && !await_answer(context, command, &answer);
    cluster_unlock(cluster);
    if (is_meeting) loop_post(cluster->loop, on_tick, cluster); // Connects at once.
    cluster_apply(cluster, context->worker);
    cluster_after_steps(cluster, false);
    const char *words = answer_text(&answer);
    bool is_done = answer_is_success(&answer);
    int save_error =
        command->type == BUS_COMMAND_SAVECONFIG ? nodes_file_save(cluster->nodes_file) : 0;
    if (save_error != 0) {
        is_done = false;
        reply_error_format(context->reply, "ERR error saving the cluster node config: %s",
                           strerror(save_error));
    } else if (is_done) {
        if (!command->only_checks && !is_answered_later) promises_answer(context, promise, words);
    } else if (command->from_primary_link) {
        excuse(context, words);
    } else if (!is_answered_later) {
        reply_error(context->reply, words);
    }
    buffer_deinit(&answer.text);
    return is_done;
}

/* -- configuration -- */

static void copy_name(char *out, size_t cap, const char *text) {
    snprintf(out, cap, "%s", text == NULL ? "" : text);
}

/* The clients' port from which the bus's port is counted. */
static uint64_t base_port(const struct network_options *network) {
    return network->tls.encrypts_cluster ? network->tls.port : network->port;
}

static void fill_config(const struct cluster *cluster, struct bus_config *out) {
    const struct cluster_options *options = cluster->options;
    const struct tls_options *tls = &cluster->made_of.network->tls;
    uint64_t port = base_port(cluster->made_of.network);
    bus_config_init(out);
    out->node_timeout_ms = options->node_timeout_ms;
    out->ping_interval_ms = options->ping_interval_ms;
    out->manual_failover_timeout_ms = options->manual_failover_timeout_ms;
    out->blacklist_ttl_ms = options->blacklist_ttl_s * 1000;
    out->repl_ping_period_ms = cluster->made_of.ping_replica_period_ms;
    out->bootstrap_expect = (uint32_t)options->bootstrap_expect;
    out->bootstrap_replicas = (uint32_t)options->bootstrap_replicas;
    copy_name(out->seeds, sizeof(out->seeds), options->seeds);
    out->replica_validity_factor = (uint32_t)options->replica_validity_factor;
    out->migration_barrier = (uint32_t)options->migration_barrier;
    out->tcp_port = (uint16_t)cluster->made_of.network->port;
    out->tls_port = (uint16_t)tls->port;
    out->tls_cluster = tls->encrypts_cluster;
    out->tls_replication = tls->encrypts_replication;
    out->bus_port = (uint16_t)(options->port != 0 ? options->port : port + BUS_PORT_OFFSET);
    out->announce_tcp_port = (uint16_t)options->announce_port;
    out->announce_tls_port = (uint16_t)options->announce_tls_port;
    out->announce_bus_port = (uint16_t)options->announce_bus_port;
    out->require_full_coverage = options->requires_full_coverage;
    out->allow_replica_migration = options->allows_replica_migration;
    out->replica_no_failover = options->replica_no_failover;
    out->fast_failover = options->fast_failover == CLUSTER_FAST_FAILOVER_YES;
    out->fast_if_confirmed = options->fast_failover != CLUSTER_FAST_FAILOVER_NO;
    out->speaks_log = options->metadata_log != CLUSTER_METADATA_LOG_NO;
    out->log_is_auto = options->metadata_log == CLUSTER_METADATA_LOG_AUTO;
    out->allow_data_loss = options->allows_data_loss;
    out->announce_client_port = (uint16_t)options->announce_client_port;
    out->announce_client_tls_port = (uint16_t)options->announce_client_tls_port;
    copy_name(out->announce_ip, sizeof(out->announce_ip), options->announce_ip);
    copy_name(out->announce_hostname, sizeof(out->announce_hostname), options->announce_hostname);
    copy_name(out->announce_human_nodename, sizeof(out->announce_human_nodename),
              options->announce_human_nodename);
    copy_name(out->announce_machine, sizeof(out->announce_machine), options->announce_machine);
    copy_name(out->availability_zone, sizeof(out->availability_zone),
              cluster->made_of.network->availability_zone);
    copy_name(out->announce_client_ipv4, sizeof(out->announce_client_ipv4),
              options->announce_client_ipv4);
    copy_name(out->announce_client_ipv6, sizeof(out->announce_client_ipv6),
              options->announce_client_ipv6);
}

void cluster_apply_options(struct cluster *cluster) {
    ASSERT_PARKED();
    slot_costs_enable(cluster->made_of.modules->dispatcher, cluster->options->slot_figures != 0);
    struct bus_config config;
    fill_config(cluster, &config);
    cluster_lock(cluster);
    links_note_secrets(cluster);
    sharing_note_options(cluster->sharing);
    cluster_step(cluster, &(struct bus_input){.type = BUS_INPUT_CONFIG, .config = &config});
    cluster_unlock(cluster);
    cluster_after_steps(cluster, false);
}

/* -- life -- */

static uint64_t host_slot_keys(void *context, uint16_t slot) {
    const struct cluster *cluster = context;
    // These keys are a copy, or will be in a moment.
    if (databases_is_hidden(cluster->made_of.databases, slot) ||
        (cluster->moves != NULL && cluster->migration->is_handing_over(cluster->moves, slot)))
        return 0;
    return databases_slot_keys(cluster->made_of.databases, slot);
}

static uint64_t host_keys(void *context) {
    uint64_t sum = 0;
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++)
        sum += host_slot_keys(context, (uint16_t)slot);
    return sum;
}

static bool check_ports(const struct cluster_create_options *options, char *error, size_t cap) {
    uint64_t port = base_port(options->network);
    const char *name = options->network->tls.encrypts_cluster ? "tls-port" : "port";
    if (port == 0 && options->options->port == 0) {
        snprintf(error, cap, "A node of a cluster needs a port for clients: '%s' is 0.", name);
        return false;
    }
    if (options->options->port == 0 && port > PORT_MAX - BUS_PORT_OFFSET) {
        snprintf(error, cap,
                 "Redis port number too high for cluster mode: the bus would listen on %llu. "
                 "Choose a '%s' of at most %d, or set 'cluster-port'.",
                 (unsigned long long)port + BUS_PORT_OFFSET, name, PORT_MAX - BUS_PORT_OFFSET);
        return false;
    }
    return true;
}

static bool make_bus(struct cluster *cluster, struct bytes text, char *error, size_t cap) {
    struct buffer log_bytes = {0};
    open_log_file(cluster, &log_bytes);
    if (text.len == 0) buffer_clear(&log_bytes); // They are an earlier node's.
    struct bus_options options = {
        .host = {cluster, host_slot_keys, host_keys},
        .nodes_conf = text,
        .log_file = buffer_view(&log_bytes),
    };
    fill_config(cluster, &options.config);
    cluster_lock(cluster);
    links_note_secrets(cluster);
    enum status status =
        bus_create(&options, cluster_now(), &cluster->rng, &cluster->effects, &cluster->bus);
    if (status == STATUS_OK) take_effects(cluster);
    cluster_unlock(cluster);
    buffer_deinit(&log_bytes);
    if (status == STATUS_OK) return true;
    // The effects contain the line with the reason.
    const char *reason = status_text(status);
    for (size_t i = 0; i < cluster->effects.count; i++) {
        if (cluster->effects.list[i].type != BUS_EFFECT_LOG) continue;
        reason = cluster->effects.list[i].text;
    }
    snprintf(error, cap, "%s (file %s)", reason, cluster->options->config_file);
    cluster->bus = NULL;
    return false;
}

struct cluster *cluster_create(const struct cluster_create_options *options, char *error,
                               size_t cap) {
    if (!check_ports(options, error, cap)) return NULL;
    struct cluster *cluster = mem_alloc_zero(sizeof(*cluster));
    struct buffer text = {0};
    cluster->made_of = *options;
    cluster->options = options->options;
    pthread_mutex_init(&cluster->lock, NULL);
    pthread_cond_init(&cluster->transaction_over, NULL);
    pthread_cond_init(&cluster->answer_came, NULL);
    rng_seed_from_os(&cluster->rng);
    bus_effects_init(&cluster->effects);
    cluster->loop = loop_create("bus", NULL);
    cluster->confirmation = cluster_confirmation_create(cluster);
    cluster->nodes_file =
        nodes_file_open(options->options->config_file, promises_kept, cluster, &text, error, cap);
    bool is_fine = cluster->nodes_file != NULL && make_bus(cluster, buffer_view(&text), error, cap);
    cluster->is_new_node = text.len == 0;
    buffer_deinit(&text);
    if (is_fine) cluster->sharing = cluster_create_sharing(cluster, error, cap);
    if (cluster->sharing == NULL) {
        cluster_destroy(cluster);
        return NULL;
    }
    char path[1024];
    snprintf(path, sizeof(path), "%.990s.moved", options->options->config_file);
    cluster->moved_keys = moved_keys_create(path);
    if (cluster->is_new_node) moved_keys_forget(cluster->moved_keys); // Another node's.
    struct bus_node_view me;
    bus_node_view_at(cluster->bus, 0, &me);
    cluster_lock(cluster);
    applied_view_update(cluster);
    cluster_unlock(cluster);
    promises_wait(cluster); // A new node's name, for one.
    log_notice("Node configuration loaded, I'm %.40s", me.id.text);
    slot_costs_enable(options->modules->dispatcher, options->options->slot_figures != 0);
    return cluster;
}

bool cluster_is_replica(const struct cluster *cluster) {
    return !bus_epochs_view(cluster->bus).is_primary;
}

void cluster_note_loaded(struct cluster *cluster, enum cluster_data loaded) {
    cluster->loaded = loaded;
    if (loaded != CLUSTER_DATA_NONE) return;
    cluster_lock(cluster);
    bool is_news = bus_note_no_data(cluster->bus);
    if (is_news) promises_note(cluster, false);
    cluster_unlock(cluster);
    int error = is_news ? nodes_file_save(cluster->nodes_file) : 0;
    if (error != 0)
        log_warning("Could not note in %s that there was no data to load: %s",
                    cluster->options->config_file, strerror(error));
}

void cluster_note_log_position(struct cluster *cluster, uint64_t term_id, uint64_t offset) {
    cluster->logged = (struct bus_position){term_id, offset};
}

void cluster_note_restored(struct cluster *cluster, uint64_t term_id, uint64_t offset) {
    ASSERT_PARKED();
    struct replication *replication = cluster->made_of.modules->replication;
    cluster->loaded = CLUSTER_DATA_RESTORED;
    cluster_lock(cluster);
    cluster->logged = bus_restored_position(cluster->bus, (struct bus_position){term_id, offset});
    cluster_unlock(cluster);
    replication_begin_history_at(replication, cluster->logged.offset);
    replication_set_position(replication, cluster->logged.term_id, cluster->logged.offset);
    moved_keys_forget(cluster->moved_keys); // They have left the data that was replaced.
}

bool cluster_awaits_successor(const struct cluster *cluster) {
    return atomic_load(&cluster->awaits_successor);
}

bool cluster_start(struct cluster *cluster, char *error, size_t cap) {
    static const enum bus_loaded from[] = {
        [CLUSTER_DATA_LOG] = BUS_LOADED_LOG,
        [CLUSTER_DATA_SNAPSHOT] = BUS_LOADED_SNAPSHOT,
        [CLUSTER_DATA_NONE] = BUS_LOADED_NOTHING,
        [CLUSTER_DATA_FINAL_SNAPSHOT] = BUS_LOADED_FINAL_SNAPSHOT,
        [CLUSTER_DATA_RESTORED] = BUS_LOADED_RESTORED,
    };
    if (!links_listen(cluster, error, cap)) return false;
    departed_delete(cluster);
    cluster->migration->start(cluster->moves);
    sharing_start(cluster->sharing);
    cluster_confirmation_start(cluster->confirmation, cluster->logged);
    cluster_lock(cluster);
    cluster_step(cluster, &(struct bus_input){.type = BUS_INPUT_DATASET_LOADED,
                                              .loaded = from[cluster->loaded],
                                              .position = cluster->logged});
    memset(cluster->changed_slots, 0xff, sizeof(cluster->changed_slots));
    cluster->has_changed_slots = true;
    cluster_unlock(cluster);
    dispatcher_set_admission(cluster->made_of.modules->dispatcher, ADMISSION_CLUSTER, true);
    replication_on_link_changed(cluster->made_of.modules->replication, on_link_changed, cluster);
    cluster->timer = loop_timer_create(cluster->loop, on_tick, cluster);
    cluster->early_timer = loop_timer_create(cluster->loop, on_tick, cluster);
    loop_timer_start(cluster->timer, BUS_TICK_MS, BUS_TICK_MS);
    cluster_apply_as_node(cluster);
    cluster_after_steps(cluster, false);
    loop_start(cluster->loop);
    cluster->is_started = true;
    return true;
}

void cluster_stop(struct cluster *cluster) {
    if (!cluster->is_started) return;
    atomic_store(&cluster->stalls.is_ending, true);
    loop_stop(cluster->loop);
    loop_join(cluster->loop);
    cluster_confirmation_stop(cluster->confirmation);
    links_deinit(cluster); // The other nodes see at once that this one has ended.
    cluster->is_started = false;
    cluster_lock(cluster);
    tell_facts(cluster);
    promises_note(cluster, false);
    cluster_unlock(cluster);
    int error = nodes_file_save(cluster->nodes_file);
    if (error != 0)
        log_warning("Can't save the cluster configuration file at the end: %s", strerror(error));
    departed_tidy(cluster); // The last dump is there by now.
}

bool cluster_is_serving(const struct cluster *cluster) {
    return cluster_is_ok_at(cluster, clock_monotonic_ms()) &&
           !atomic_load(&cluster->awaits_successor);
}

bool cluster_has_slot(struct databases *databases, uint16_t slot) {
    const struct route *route = databases_slot(databases, slot)->route;
    return route != NULL && route->owner != NULL &&
           (route->owner->is_me || route->owner->is_my_primary);
}

bool cluster_is_voting(struct cluster *cluster) {
    struct bus_node_view me;
    cluster_lock(cluster);
    bus_node_view_at(cluster->bus, 0, &me);
    cluster_unlock(cluster);
    return !me.has_primary && me.slot_count > 0;
}

static void free_queues(struct cluster *cluster) {
    while (cluster->outgoing_first != NULL) {
        struct outgoing *outgoing = cluster->outgoing_first;
        cluster->outgoing_first = outgoing->next;
        bus_packet_unref(outgoing->packet);
        mem_free(outgoing);
    }
    while (cluster->pending_first != NULL) {
        struct pending_effect *pending = cluster->pending_first;
        cluster->pending_first = pending->next;
        mem_free(pending->slots);
        mem_free(pending);
    }
}

void cluster_destroy(struct cluster *cluster) {
    if (cluster == NULL) return;
    async_file_close(cluster->log_file);   // Its thread uses nodes.conf.
    nodes_file_close(cluster->nodes_file); // Its thread uses the rest.
    sharing_destroy(cluster->sharing);
    promises_deinit(cluster);
    answers_deinit(cluster);
    meetings_deinit(cluster);
    if (cluster->loop != NULL) {
        loop_timer_destroy(cluster->timer);
        loop_timer_destroy(cluster->early_timer);
        names_deinit(cluster);
        links_deinit(cluster);
        loop_destroy(cluster->loop);
    }
    routes_deinit(cluster);
    applied_view_deinit(&cluster->applied);
    free_queues(cluster);
    bus_effects_deinit(&cluster->effects);
    bus_destroy(cluster->bus);
    cluster_confirmation_destroy(cluster->confirmation);
    moved_keys_destroy(cluster->moved_keys);
    pthread_cond_destroy(&cluster->transaction_over);
    pthread_cond_destroy(&cluster->answer_came);
    pthread_mutex_destroy(&cluster->lock);
    mem_free(cluster);
}

/* -- INFO -- */

uint32_t cluster_connection_count(struct cluster *cluster) {
    if (cluster == NULL) return 0;
    cluster_lock(cluster);
    uint32_t count = cluster->link_count;
    cluster_unlock(cluster);
    return count;
}

uint64_t cluster_link_bytes(struct cluster *cluster) {
    return atomic_load(&cluster->link_bytes);
}
