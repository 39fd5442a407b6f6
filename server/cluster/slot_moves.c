#include "server/cluster/slot_moves.h"

#include <stdio.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/cluster/slot_moves_internal.h"
#include "server/command/command.h"
#include "server/dispatch/execution/between_commands.h"
#include "server/journal/journal.h"
#include "server/keyspace/passes.h"
#include "server/replication/replication.h"
#include "server/resp/request.h"
#include "server/snapshot/snapshot.h"
#include "server/upkeep/deletion.h"
#include "server/waiting/session_host.h"

enum {
    SWEEP_US = 2000, /* Spent on deleting copies, */
    SWEEP_KEYS = 64, /* so many under one lock. */
};

/* -- the list -- */

static void drop_old(struct slot_moves *moves) {
    unsigned over = 0;
    for (struct slot_move **link = &moves->newest; *link != NULL;) {
        struct slot_move *move = *link;
        if (!move_is_over(move) || ++over <= moves->cluster->options->archived_moves_max) {
            link = &move->next;
            continue;
        }
        *link = move->next;
        mem_free(move);
    }
}

uint32_t slot_moves_active_count(const struct slot_moves *moves) {
    uint32_t count = 0;
    for (const struct slot_move *move = moves->newest; move != NULL; move = move->next)
        count += !move_is_over(move);
    return count;
}

struct slot_move *move_create(struct slot_moves *moves, struct bytes name, const uint8_t *slots) {
    struct slot_move *move = mem_alloc_zero(sizeof(*move));
    bytes_to_text(name, move->name, sizeof(move->name));
    memcpy(move->slots, slots, sizeof(move->slots));
    move->created_ms = move->started_ms = move->updated_ms = move->heard_ms = clock_wall_ms();
    move->next = moves->newest;
    moves->newest = move;
    drop_old(moves);
    return move;
}

void move_set_state(struct slot_move *move, enum move_state state, const char *message) {
    move->state = state;
    move->updated_ms = clock_wall_ms();
    move->ended_ms = move_is_over(move) ? move->updated_ms : 0;
    if (message != NULL) snprintf(move->message, sizeof(move->message), "%s", message);
}

/* -- copies -- */

bool moves_is_served(const struct slot_moves *moves, unsigned slot) {
    const struct route *route =
        databases_slot(moves->cluster->made_of.databases, (uint16_t)slot)->route;
    const struct route_node *owner = route == NULL ? NULL : route->owner;
    return owner != NULL && (owner->is_me || owner->is_my_primary);
}

bool moves_is_importing(const struct slot_moves *moves, unsigned slot) {
    const struct route *route =
        databases_slot(moves->cluster->made_of.databases, (uint16_t)slot)->route;
    return route != NULL && route->importing_from != NULL;
}

static void tend_posted(void *arg) {
    const struct slot_moves *moves = arg;
    slot_moves_tend(moves->cluster->made_of.modules);
}

/* What this shard owns is data, and shown. */
static void hide_copies(struct slot_moves *moves) {
    struct databases *databases = moves->cluster->made_of.databases;
    uint8_t copies[BUS_SLOT_BYTES];
    slot_copies_read(moves->copies, copies);
    bool has_copies = !slot_set_is_empty(copies);
    if (!has_copies && !moves->has_hidden) return;
    moves->has_hidden = has_copies;
    bool is_in_way = false;
    bool takes_keys = false;
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        bool is_hidden = slot_set_has(copies, slot) && !moves_is_served(moves, slot);
        if (databases_is_hidden(databases, (uint16_t)slot) && moves_is_importing(moves, slot)) {
            is_in_way |= is_hidden;
            takes_keys |= !is_hidden;
        }
        databases_hide_slot(databases, (uint16_t)slot, is_hidden);
    }
    if (takes_keys) slot_copies_flush(moves->copies);
    if (is_in_way) loop_post(moves->cluster->made_of.node_loop, tend_posted, moves);
}

void moves_change_copies(struct slot_moves *moves, const uint8_t *slots, bool are_copies,
                         void (*done)(void *arg, bool is_durable), void *arg) {
    slot_copies_change(moves->copies, slots, are_copies);
    slot_copies_save(moves->copies, done, arg);
    hide_copies(moves);
    moves->is_untold = true;
    moves->emptied_number = 0;
}

/* -- the bus -- */

enum bus_result moves_tell_bus(struct slot_moves *moves, struct bus_command command,
                               const uint8_t *slots, answer_fn *fn, uint64_t owner) {
    struct cluster *cluster = moves->cluster;
    struct slot_range *ranges;
    struct bus_answer answer;
    command.range_count = slot_set_ranges(slots, &ranges);
    command.ranges = ranges;
    cluster_lock(cluster);
    enum bus_result result =
        cluster_step(cluster, &(struct bus_input){.type = BUS_INPUT_COMMAND, .command = command});
    answer_init(&answer, result, &cluster->effects.result_args);
    if (result == BUS_PENDING && fn != NULL) answers_await(cluster, fn, owner);
    cluster_unlock(cluster);
    cluster_after_steps(cluster, false);
    if (result != BUS_PENDING && fn != NULL) fn(cluster, owner, &answer);
    buffer_deinit(&answer.text);
    mem_free(ranges);
    return result;
}

struct handover_view moves_handover_view(const struct slot_moves *moves, uint64_t id) {
    struct cluster *cluster = moves->cluster;
    struct bus_log_view log;
    cluster_lock(cluster);
    bus_log_view(cluster->bus, &log);
    struct handover_view view = {
        .state = id == 0 ? BUS_MOVE_UNKNOWN : bus_move_state(cluster->bus, id),
        .is_bound = bus_is_bound(cluster->bus),
        .is_log_on = strcmp(log.state, "on") == 0,
        .current_epoch = bus_epochs_view(cluster->bus).current,
    };
    view.is_reliable = cluster_is_applied(cluster) && !bus_awaits_successor(cluster->bus) &&
                       (view.is_log_on || !view.is_bound);
    cluster_unlock(cluster);
    return view;
}

uint64_t moves_claim_wait_ms(const struct slot_moves *moves) {
    enum { GOSSIP_MS = 2000 };
    return moves->cluster->options->node_timeout_ms + GOSSIP_MS;
}

/* -- what replicas are told: the complete list of copies -- */

static const char *const copies_words[] = {"CLUSTER", "SYNCSLOTS", "COPIES", NULL};
static const char *const private_copies_words[] = {REPLICATION_PRIVATE_PREFIX, "CLUSTER",
                                                   "SYNCSLOTS", "COPIES", NULL};

void moves_tell_replicas(struct slot_moves *moves, struct command_context *context) {
    struct replication *replication = context_modules(context)->replication;
    if (!replication_any_knows_moves(replication)) return;
    uint8_t slots[BUS_SLOT_BYTES];
    struct slot_words words;
    slot_copies_read(moves->copies, slots);
    slot_words_init(
        &words, replication_knows_moves(replication) ? copies_words : private_copies_words, slots);
    context_propagate_to_replicas(context, words.argv, words.argc);
    slot_words_deinit(&words);
    moves->is_untold = false;
}

void moves_run_command(struct slot_moves *moves, const struct bytes *argv, uint32_t argc,
                       struct buffer *out) {
    struct session session;
    session_init(&session, 0, out);
    session.kind = SESSION_INTERNAL;
    session_trust(&session);
    struct dispatch_worker *worker = moves->cluster->made_of.modules->node_worker;
    dispatch_batch_begin(worker);
    dispatch_run(worker, &session, argv, argc);
    session_deinit(&session);
}

/* Runs moves_release_copies as a command, since only those write to the stream. */
static void release_and_tell(struct slot_moves *moves, const uint8_t *slots) {
    struct slot_words words;
    struct buffer out = {0};
    slot_words_init(&words, (const char *const[]){"CLUSTER", "SYNCSLOTS", "RELEASE", NULL}, slots);
    moves_run_command(moves, words.argv, words.argc, &out);
    buffer_deinit(&out);
    slot_words_deinit(&words);
}

/* A manual failover relies on the offset at which the pause began. */
static bool may_write(const struct cluster *cluster) {
    return cluster->is_primary && !dispatcher_writes_paused(cluster->made_of.modules->dispatcher);
}

static void tell_replicas_if_due(struct slot_moves *moves) {
    static const uint8_t none[BUS_SLOT_BYTES];
    if (moves->is_untold && may_write(moves->cluster) &&
        replication_any_knows_moves(moves->cluster->made_of.modules->replication))
        release_and_tell(moves, none);
}

static void arrival_posted(void *arg) {
    struct slot_moves *moves = arg;
    moves->is_untold = true;
    tell_replicas_if_due(moves);
}

void slot_moves_note_replicas(struct slot_moves *moves) {
    uint64_t arrivals = replication_arrivals(moves->cluster->made_of.modules->replication);
    if (arrivals == moves->arrivals) return;
    moves->arrivals = arrivals;
    loop_post(moves->cluster->made_of.node_loop, arrival_posted, moves);
}

bool slot_moves_has_copy(const struct slot_moves *moves, uint16_t slot) {
    return databases_is_hidden(moves->cluster->made_of.databases, slot) ||
           atomic_load(&moves->waits[slot]) == SLOT_CLIENTS_WAIT;
}

/* -- copies that nobody needs any more -- */

static bool has_keys_to_delete(const struct slot_moves *moves, unsigned slot) {
    return !moves_is_served(moves, slot) &&
           databases_slot_keys(moves->cluster->made_of.databases, (uint16_t)slot) > 0;
}

/* Deletes the keys of slots to which nobody writes any more. `out_done`: slots that are no copies
 * now, since they are empty or this node's own. False: there is more to do. */
static bool delete_copies(const struct slot_moves *moves, const uint8_t *copies,
                          uint8_t *out_done) {
    const struct cluster *cluster = moves->cluster;
    struct dispatch_worker *worker = cluster->made_of.node_worker;
    uint64_t began_us = clock_monotonic_us();
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (!slot_set_has(copies, slot) || exports_have(moves, slot) || imports_have(moves, slot))
            continue;
        while (has_keys_to_delete(moves, slot)) {
            if (clock_monotonic_us() - began_us > SWEEP_US ||
                databases_have_full_pass(cluster->made_of.databases) ||
                turn_should_yield(dispatch_worker_turn(worker)))
                return false;
            upkeep_delete_some(worker, (uint16_t)slot, SWEEP_KEYS);
        }
        slot_set_add(out_done, slot);
    }
    return true;
}

/* A start from the last dump would bring deleted copies back: their slots stay in the set until
 * there is a newer one. Called when all copies have been deleted. */
static bool is_dump_newer(struct slot_moves *moves) {
    const struct cluster *cluster = moves->cluster;
    struct snapshotter *snapshotter = cluster->made_of.modules->snapshotter;
    uint64_t dump_number;
    if (!snapshot_dump_moves(snapshotter, &dump_number)) return true; // None would be loaded.
    if (moves->emptied_number == 0) {
        moves->emptied_number = moved_keys_note(cluster->moved_keys, dump_number, NULL, 0, false);
        snapshot_set_moves(snapshotter, moves->emptied_number);
    }
    return dump_number >= moves->emptied_number;
}

void moves_release_copies(struct slot_moves *moves, struct command_context *context,
                          const uint8_t *slots) {
    ASSERT_PARKED();
    uint8_t done[BUS_SLOT_BYTES] = {0};
    if (!may_write(moves->cluster)) return;
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        // While this thread waited for the others, a new move may have begun.
        if (slot_set_has(slots, slot) && !exports_have(moves, slot) && !imports_have(moves, slot) &&
            !has_keys_to_delete(moves, slot))
            slot_set_add(done, slot);
    }
    if (!slot_set_is_empty(done)) moves_change_copies(moves, done, false, NULL, NULL);
    moves_tell_replicas(moves, context);
}

/* Returns whether there is more to do. */
static bool sweep(struct slot_moves *moves) {
    uint8_t copies[BUS_SLOT_BYTES];
    uint8_t done[BUS_SLOT_BYTES] = {0};
    uint8_t due[BUS_SLOT_BYTES] = {0};
    if (slot_copies_is_empty(moves->copies) || !may_write(moves->cluster) ||
        !moves_handover_view(moves, 0).is_reliable)
        return false;
    slot_copies_read(moves->copies, copies);
    if (!delete_copies(moves, copies, done)) return true;
    if (slot_set_is_empty(done)) return false;
    bool are_all_due = is_dump_newer(moves);
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (slot_set_has(done, slot) && (are_all_due || moves_is_importing(moves, slot)))
            slot_set_add(due, slot);
    }
    if (!slot_set_is_empty(due)) release_and_tell(moves, due);
    return false;
}

uint64_t slot_moves_tend(struct command_modules *modules) {
    if (modules->cluster == NULL || !modules->cluster->is_started) return 0;
    struct slot_moves *moves = modules->cluster->moves;
    exports_tend(moves);
    imports_tend(moves);
    requests_tend(moves);
    // Before copies are deleted: a replica that took over must not believe that they are its own.
    tell_replicas_if_due(moves);
    bool has_more = sweep(moves);
    return has_more ? 1 : 0;
}

const char *slot_moves_make_way(struct slot_moves *moves, struct dispatch_worker *worker,
                                uint16_t slot) {
    enum { KEYS_AT_ONCE = 10000 }; // Some milliseconds.
    ASSERT_PARKED();
    struct databases *databases = moves->cluster->made_of.databases;
    if (exports_have(moves, slot)) return "ERR Slot export in progress.";
    if (imports_have(moves, slot) || requests_have(moves, slot))
        return "ERR Slot import in progress.";
    if (!databases_is_hidden(databases, slot)) return NULL;
    cluster_apply(moves->cluster, worker); // The slot may have become this node's.
    if (!databases_is_hidden(databases, slot)) return NULL;
    if (databases_slot_keys(databases, slot) > KEYS_AT_ONCE ||
        !moves_handover_view(moves, 0).is_reliable)
        return MOVES_COPY_REMAINS;
    upkeep_delete_slot(worker, slot);
    return NULL;
}

void slot_moves_forget_copy(struct slot_moves *moves, struct command_context *context,
                            uint16_t slot) {
    ASSERT_PARKED();
    uint8_t slots[BUS_SLOT_BYTES] = {0};
    slot_set_add(slots, slot);
    if (slot_copies_has(moves->copies, slot)) moves_change_copies(moves, slots, false, NULL, NULL);
    // Before the keys: a restart, or a replica that took over, would delete them as copies.
    slot_copies_flush(moves->copies);
    if (!moves->is_untold || context->session->kind == SESSION_PRIMARY) return;
    moves_tell_replicas(moves, context);
    context_commit(context); // Valkey's replicas get SETSLOT outside of a transaction, as usual.
}

/* -- hooks of dispatch -- */

void moves_update_admission(struct slot_moves *moves) {
    ASSERT_PARKED();
    const struct command_modules *modules = moves->cluster->made_of.modules;
    bool has_streams = false;
    bool has_waits = false;
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        has_streams = has_streams || moves->streams[slot] != NULL;
        has_waits = has_waits || moves->waits[slot] != SLOT_WAITS_NOT || moves->arriving[slot] > 0;
    }
    bool is_moving = has_streams || moves->imports != NULL; // FLUSHALL ends imports, too.
    journal_want_units(modules->journal, is_moving);
    dispatcher_set_admission(modules->dispatcher, ADMISSION_SLOTS_MOVE, is_moving);
    dispatcher_set_admission(modules->dispatcher, ADMISSION_SLOTS_LEAVE, has_waits);
}

void slot_moves_hold_arriving(struct slot_moves *moves, const uint8_t *slots, bool is_held) {
    ASSERT_PARKED();
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (slot_set_has(slots, slot))
            moves->arriving[slot] = (uint16_t)(moves->arriving[slot] + (is_held ? 1 : -1));
    }
    moves_update_admission(moves);
    if (!is_held) session_host_retry_paused(moves->cluster->made_of.modules->host);
}

bool slot_moves_is_leaving(const struct cluster *cluster, const struct key *keys,
                           uint32_t key_count, bool is_write) {
    for (uint32_t i = 0; i < key_count; i++) {
        uint8_t wait =
            atomic_load_explicit(&cluster->moves->waits[keys[i].slot], memory_order_relaxed);
        if (wait == SLOT_CLIENTS_WAIT || (wait == SLOT_WRITERS_WAIT && is_write)) return true;
        if (cluster->moves->arriving[keys[i].slot] > 0) return true;
    }
    return false;
}

/* One effect of a unit. */
struct effect {
    struct bytes bytes; /* As the journal has it. */
    unsigned db;
    const struct command *row;
    struct request request; /* Its words. */
    bool has_key;
    uint32_t first_key; /* Its index in the words. */
};

static void read_effect(const struct slot_moves *moves, const struct journal_unit *unit,
                        uint32_t index, struct effect *out) {
    const struct request_limits limits = {.bulk_max = UINT64_MAX, .is_authenticated = true};
    size_t begin = index == 0 ? 0 : unit->effects[index - 1].end;
    size_t consumed;
    size_t need;
    out->bytes = bytes_of(unit->bytes.data + begin, unit->effects[index].end - begin);
    out->db = unit->effects[index].db;
    out->has_key = false;
    out->row = NULL;
    if (request_parse(&out->request, out->bytes, &limits, &consumed, &need) != REQUEST_COMPLETE)
        return;
    const struct bytes *argv = out->request.argv;
    uint32_t argc = out->request.argc;
    out->row = command_table_find_line(moves->cluster->made_of.modules->commands, argv, argc);
    if (out->row == NULL) return;
    out->has_key = command_keys(out->row, argv, argc, &out->first_key, NULL, 1) > 0;
}

/* Everything goes, or changes its database: no stream can say that of a few slots. */
static bool is_flush(const struct command *row) {
    static const char *const names[] = {"flushall", "flushdb", "swapdb"};
    for (size_t i = 0; row != NULL && i < ARRAY_COUNT(names); i++) {
        if (row->container == NULL && strcmp(row->name, names[i]) == 0) return true;
    }
    return false;
}

/* In a cluster all keys of a command are in one slot. */
static void pass_on(struct slot_moves *moves, const struct effect *effect) {
    if (!effect->has_key) return;
    uint16_t slot = key_hash_slot(effect->request.argv[effect->first_key]);
    if (moves->streams[slot] != NULL)
        slot_stream_add_effect(moves->streams[slot], slot, effect->db, effect->bytes);
}

static bool concerns(const struct slot_moves *moves, const uint16_t *slots, uint32_t slot_count) {
    bool is_moving = slot_count == 0;
    for (uint32_t i = 0; i < slot_count; i++)
        is_moving = is_moving || moves->streams[slots[i]] != NULL;
    return is_moving;
}

void slot_moves_unit_done(struct cluster *cluster, const struct journal_unit *unit,
                          const uint16_t *slots, uint32_t slot_count) {
    struct slot_moves *moves = cluster->moves;
    struct effect effect = {0};
    if (!concerns(moves, slots, slot_count)) return;
    for (uint32_t i = 0; i < unit->count; i++) {
        read_effect(moves, unit, i, &effect);
        pass_on(moves, &effect);
        if (!is_flush(effect.row)) continue;
        exports_stop(moves, NULL, MOVE_FAILED, "The data were flushed or exchanged on the source");
        imports_stop(moves, "The data were flushed or exchanged on the target");
    }
    request_deinit(&effect.request);
}

/* -- life -- */

struct slot_moves *slot_moves_create(struct cluster *cluster) {
    struct slot_moves *moves = mem_alloc_zero(sizeof(*moves));
    char path[1024];
    moves->cluster = cluster;
    snprintf(path, sizeof(path), "%.990s.copies", cluster->options->config_file);
    moves->copies = slot_copies_create(path, cluster->made_of.modules->background);
    return moves;
}

/* There are no routes yet: the bus says whose slots these are. */
void slot_moves_start(struct slot_moves *moves) {
    const struct cluster *cluster = moves->cluster;
    struct bus_node_view me;
    slot_copies_load(moves->copies);
    moves->is_untold = true;
    bus_node_view_at(cluster->bus, 0, &me);
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        struct bus_slot_view view;
        if (!slot_copies_has(moves->copies, (uint16_t)slot)) continue;
        bus_slot_view(cluster->bus, (uint16_t)slot, &view);
        bool is_data =
            view.has_owner &&
            (view.is_mine || (me.has_primary && node_id_equal(&view.owner, &me.primary_id)));
        databases_hide_slot(cluster->made_of.databases, (uint16_t)slot, !is_data);
        moves->has_hidden |= !is_data;
    }
}

void slot_moves_follow(struct slot_moves *moves) {
    ASSERT_PARKED();
    exports_follow(moves);
    imports_follow(moves);
    if (!moves->cluster->is_primary) {
        static const char reason[] = "The target has become a replica";
        imports_stop(moves, reason);
        requests_cancel(moves, NULL, reason);
    }
    imports_give_way(moves);
    hide_copies(moves);
}

void slot_moves_destroy(struct slot_moves *moves) {
    if (moves == NULL) return;
    exports_destroy(moves);
    imports_destroy(moves);
    requests_destroy(moves);
    while (moves->newest != NULL) {
        struct slot_move *move = moves->newest;
        moves->newest = move->next;
        mem_free(move);
    }
    slot_copies_destroy(moves->copies);
    mem_free(moves);
}
