/* The target's side of a move: CLUSTER SYNCSLOTS, on the source's connection. */
#include <stdio.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/cluster/answers.h"
#include "server/cluster/slot_moves_internal.h"
#include "server/dispatch/execution/between_commands.h"
#include "server/replication/replication.h"
#include "server/waiting/session_host.h"

struct slot_import {
    struct slot_import *next;
    struct slot_move *move;
    uint64_t session_id;
    uint32_t harmless_errors; /* The session's error count while no change has been refused. */
    /* Monotonic: when it promised to take the slots within grant_ms or not; 0: not yet. */
    uint64_t ready_ms;
    uint64_t grant_ms;
    uint64_t id;         /* The move that the metadata log is to commit; 0: none yet. */
    uint64_t unknown_ms; /* Monotonic: since when that log is known to have ended; or 0. */
};

static bool is_within_promise(const struct slot_import *import) {
    return import->ready_ms != 0 && clock_monotonic_ms() - import->ready_ms <= import->grant_ms;
}

static struct slot_import *find(const struct slot_moves *moves, struct bytes name) {
    struct slot_import *import = moves->imports;
    while (import != NULL && !bytes_equal_text(name, import->move->name))
        import = import->next;
    return import;
}

bool imports_have(const struct slot_moves *moves, unsigned slot) {
    const struct slot_import *import = moves->imports;
    while (import != NULL && !slot_set_has(import->move->slots, slot))
        import = import->next;
    return import != NULL;
}

/* Everything is parked. What came of the slots goes (slot_moves_tend), unless they were taken. */
static void finish(struct slot_moves *moves, struct slot_import *import, enum move_state state,
                   const char *message) {
    ASSERT_PARKED();
    struct slot_import **link = &moves->imports;
    while (*link != import)
        link = &(*link)->next;
    *link = import->next;
    move_set_state(import->move, state, message);
    log_notice("Import of slots from %.40s: %s%s%s", import->move->source.text,
               state == MOVE_DONE ? "done" : "failed", message == NULL ? "" : ": ",
               message == NULL ? "" : message);
    if (state == MOVE_DONE) moves_change_copies(moves, import->move->slots, false, NULL, NULL);
    if (import->move->is_requested) request_ended(moves, import->move);
    mem_free(import);
    moves_update_admission(moves);
}

/* Also closes the source's connection. */
static void break_off(struct slot_moves *moves, struct slot_import *import, enum move_state state,
                      const char *message) {
    struct session_host *host = moves->cluster->made_of.modules->host;
    struct session *session = session_host_find(host, import->session_id);
    finish(moves, import, state, message);
    if (session != NULL) session_host_kill(host, session, NULL);
}

void imports_stop(struct slot_moves *moves, const char *message) {
    struct slot_import *next = NULL;
    for (struct slot_import *import = moves->imports; import != NULL; import = next) {
        next = import->next;
        if (import->id == 0) break_off(moves, import, MOVE_FAILED, message);
    }
}

uint32_t imports_cancel(struct slot_moves *moves, const struct bytes *name, const char *message) {
    uint32_t count = 0;
    struct slot_import *next = NULL;
    for (struct slot_import *import = moves->imports; import != NULL; import = next) {
        next = import->next;
        if (import->ready_ms != 0 || (name != NULL && !bytes_equal_text(*name, import->move->name)))
            continue;
        break_off(moves, import, MOVE_CANCELLED, message);
        count++;
    }
    return count;
}

static bool has_arrived(const struct slot_moves *moves, const struct slot_import *import) {
    bool has_all = moves->cluster->is_primary;
    for (unsigned slot = 0; has_all && slot < BUS_SLOT_COUNT; slot++)
        has_all = !slot_set_has(import->move->slots, slot) || moves_is_served(moves, slot);
    return has_all;
}

/* The log has ended before this node saw the commit. The source may have seen it and deleted its
 * keys, so the copy is not deleted unless a new log says who has the slots. */
static void settle_without_log(struct slot_moves *moves, struct slot_import *import,
                               uint64_t current_epoch) {
    const struct bus_command take = {.type = BUS_COMMAND_TAKE_SLOTS,
                                     .epoch = current_epoch + CLAIM_EPOCHS};
    uint64_t now_ms = clock_monotonic_ms();
    if (import->unknown_ms == 0) import->unknown_ms = now_ms;
    if (is_within_promise(import)) {
        moves_tell_bus(moves, take, import->move->slots, NULL, 0);
    } else if (now_ms - import->unknown_ms > moves_claim_wait_ms(moves)) {
        moves_change_copies(moves, import->move->slots, false, NULL, NULL);
        finish(moves, import, MOVE_FAILED,
               "The metadata log has ended during the hand-over. The keys are kept: CLUSTER "
               "TRIMSLOTS deletes them if the slots' owner has its own");
    }
}

void imports_follow(struct slot_moves *moves) {
    ASSERT_PARKED();
    struct slot_import *next = NULL;
    for (struct slot_import *import = moves->imports; import != NULL; import = next) {
        next = import->next;
        if (import->id == 0) continue;
        struct handover_view view = moves_handover_view(moves, import->id);
        // Clients are served by the routes, also while a later change waits to be applied.
        if (has_arrived(moves, import)) {
            finish(moves, import, MOVE_DONE, NULL);
        } else if (!view.is_reliable || view.state == BUS_MOVE_OPEN) {
            continue;
        } else if (view.state == BUS_MOVE_ENDED || view.is_log_on || !moves->cluster->is_primary) {
            finish(moves, import, MOVE_FAILED, "The move has ended without a hand-over");
        } else {
            settle_without_log(moves, import, view.current_epoch);
        }
    }
}

/* The commands check for imports, but take effect only when the metadata log has committed them. */
static bool is_overtaken(const struct slot_moves *moves, const struct slot_import *import) {
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (slot_set_has(import->move->slots, slot) &&
            (moves_is_importing(moves, slot) ||
             (import->ready_ms == 0 && moves_is_served(moves, slot))))
            return true;
    }
    return false;
}

void imports_give_way(struct slot_moves *moves) {
    struct slot_import *next = NULL;
    for (struct slot_import *import = moves->imports; import != NULL; import = next) {
        next = import->next;
        if (import->id == 0 && is_overtaken(moves, import))
            break_off(moves, import, MOVE_FAILED, "A slot is being moved by other means");
    }
}

void imports_destroy(struct slot_moves *moves) {
    while (moves->imports != NULL) {
        struct slot_import *import = moves->imports;
        moves->imports = import->next;
        mem_free(import);
    }
}

/* The connection of a machine that has lost its power stays open here, and its import would keep
 * the source's successor from moving the slots. A promise to take them is kept. */
static bool is_abandoned(struct cluster *cluster, const struct slot_import *import) {
    struct bus_node_view source;
    if (is_within_promise(import)) return false;
    cluster_lock(cluster);
    bool is_known =
        bus_node_find(cluster->bus, bytes_of(import->move->source.text, NODE_ID_LENGTH), &source);
    cluster_unlock(cluster);
    return !is_known || source.slot_count == 0 || (source.flags & BUS_NODE_FAILED) != 0;
}

void imports_tend(struct slot_moves *moves) {
    struct cluster *cluster = moves->cluster;
    struct session_host *host = cluster->made_of.modules->host;
    if (moves->imports == NULL) return;
    dispatch_exclusive_begin(cluster->made_of.node_worker);
    imports_follow(moves);
    struct slot_import *next = NULL;
    for (struct slot_import *import = moves->imports; import != NULL; import = next) {
        next = import->next;
        if (import->id != 0) continue;
        struct session *session = session_host_find(host, import->session_id);
        if (session == NULL) {
            finish(moves, import, MOVE_FAILED, "The connection to the source has ended");
        } else if (is_abandoned(cluster, import)) {
            finish(moves, import, MOVE_FAILED, "The source has failed or has been replaced");
            session_host_kill(host, session, NULL);
        }
    }
    dispatch_exclusive_end(cluster->made_of.node_worker);
}

/* -- BEGIN name source slots, COMPLY name source slots -- */

bool import_finds_no_keys(struct command_context *context, uint16_t slot) {
    const struct slot_moves *moves = context_modules(context)->cluster->moves;
    if (databases_slot_keys(context->databases, slot) == 0 || slot_copies_has(moves->copies, slot))
        return true;
    reply_error_format(context->reply,
                       "ERR Slot %u has keys here. CLUSTER FLUSHSLOT deletes them, "
                       "'--cluster fix' takes them to the slot's owner",
                       slot);
    return false;
}

/* False after an error was answered. `slots` must be the source's, and free here. */
static bool may_import(struct command_context *context, struct slot_moves *moves,
                       struct bytes source, const uint8_t *slots) {
    struct cluster *cluster = moves->cluster;
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        struct bus_slot_view view;
        if (!slot_set_has(slots, slot)) continue;
        cluster_lock(cluster);
        bus_slot_view(cluster->bus, (uint16_t)slot, &view);
        cluster_unlock(cluster);
        bool is_sources =
            view.has_owner && bytes_equal(source, bytes_of(view.owner.text, NODE_ID_LENGTH));
        if (view.is_migrating || view.is_importing) {
            reply_error_format(context->reply, "ERR Slot %u is being moved by other means", slot);
        } else if (!is_sources) { // The source may have got it a moment ago.
            reply_error_format(context->reply, "TRYAGAIN Slot %u is not the source's here", slot);
        } else if (imports_have(moves, slot)) {
            // Perhaps from a connection that has closed: that is noticed soon (imports_tend).
            reply_error_format(context->reply, "TRYAGAIN Slot %u is being imported already", slot);
        } else if (databases_slot_keys(context->databases, (uint16_t)slot) == 0) {
            continue;
        } else if (import_finds_no_keys(context, (uint16_t)slot)) {
            reply_error_format(context->reply, "TRYAGAIN Slot %u is still being emptied", slot);
        }
        return false;
    }
    return true;
}

struct consent {
    struct session_host *host;
    uint64_t session_id;
    bool is_durable;
};

static void consent(struct session *session, void *arg) {
    struct consent *consent = arg;
    if (session != NULL) {
        if (consent->is_durable) {
            reply_ok(&session->reply);
        } else {
            reply_error(&session->reply, "ERR Can't write to the disk which slots are imported");
        }
        session_host_unblock(consent->host, session);
    }
    mem_free(consent);
}

static void on_marked(void *arg, bool is_durable) {
    struct consent *answer = arg;
    answer->is_durable = is_durable;
    session_host_post(answer->host, answer->session_id, consent, answer);
}

static void begin(struct command_context *context, struct slot_moves *moves) {
    struct session *session = context->session;
    struct node_id source;
    uint8_t slots[BUS_SLOT_BYTES];
    struct bus_node_view me;
    if (context->argv[3].len != NODE_ID_LENGTH || !node_id_parse(context->argv[4], &source) ||
        !slot_set_read_words(context->argv, context->argc, 5, slots) || slot_set_is_empty(slots) ||
        session->kind != SESSION_NORMAL || context->in_transaction) {
        reply_syntax_error(context->reply);
        return;
    }
    if (!moves->cluster->is_primary) {
        reply_error(context->reply, "ERR Slot migration can only be used on primary nodes.");
        return;
    }
    struct slot_move *wanted = request_find(moves, context->argv[3], slots);
    if (wanted == NULL && context_argument_is(context, 2, "COMPLY")) {
        reply_error(context->reply, "ERR The target does not ask for these slots any more");
        return;
    }
    if (!may_import(context, moves, context->argv[4], slots)) return;
    cluster_lock(moves->cluster);
    bus_node_view_at(moves->cluster->bus, 0, &me);
    cluster_unlock(moves->cluster);
    struct slot_import *import = mem_alloc_zero(sizeof(*import));
    import->session_id = session->id;
    import->harmless_errors = session->reply.error_count;
    import->move = wanted != NULL ? wanted : move_create(moves, context->argv[3], slots);
    import->move->source = source;
    import->move->target = me.id;
    move_set_state(import->move, MOVE_SNAPSHOT, NULL);
    if (wanted != NULL) request_begun(moves, wanted);
    import->next = moves->imports;
    moves->imports = import;
    moves_update_admission(moves);
    session->kind = SESSION_IMPORTER;
    session->block = SESSION_BLOCKED_SAVE;
    struct consent *answer = mem_alloc_zero(sizeof(*answer));
    *answer = (struct consent){.host = context_modules(context)->host, .session_id = session->id};
    moves_change_copies(moves, slots, true, on_marked, answer);
    moves_tell_replicas(moves, context);
}

/* -- READY name ms, COMMIT name id, TAKE name epoch -- */

/* Any error on the source's connection means that the copy lacks a change. Then the import ends:
 * false after an error was answered. */
static bool has_all_changes(struct command_context *context, struct slot_moves *moves,
                            struct slot_import *import) {
    struct session *session = context->session;
    char message[128];
    // The internal session repeats a TAKE that has passed this check (cluster_run_when_told).
    if (session->kind == SESSION_INTERNAL || session->reply.error_count == import->harmless_errors)
        return true;
    snprintf(message, sizeof(message), "The target has refused a change with %s",
             session->reply.last_error);
    finish(moves, import, MOVE_FAILED, message);
    reply_error_format(context->reply, "ERR %s", message);
    session->close_after_reply = true;
    return false;
}

static void promise(struct command_context *context, struct slot_moves *moves,
                    struct slot_import *import) {
    if (!has_all_changes(context, moves, import)) return;
    if (!number_parse_u64(context->argv[4], &import->grant_ms) || import->grant_ms > GRANT_MS) {
        reply_syntax_error(context->reply);
        return;
    }
    import->ready_ms = clock_monotonic_ms();
    move_set_state(import->move, MOVE_STREAM, NULL);
    reply_ok(context->reply);
}

/* From now on the log decides: imports_follow ends the import. */
static void commit(struct command_context *context, struct slot_moves *moves,
                   struct slot_import *import, struct bus_command *command) {
    command->type = BUS_COMMAND_COMMIT_MOVE;
    import->id = command->epoch; // Before the command, which may apply its own result.
    bool is_done = cluster_run_command(context, command);
    answers_hold_arriving(context, command);
    if (is_done || context->session->block != SESSION_NOT_BLOCKED) return;
    import = find(moves, context->argv[3]);
    if (import != NULL) finish(moves, import, MOVE_FAILED, "The metadata log refuses the move");
}

/* Without a log. The source deletes its keys when it hears the claim, so the replicas must have them
 * before. */
static void claim(struct command_context *context, struct slot_moves *moves,
                  struct bus_command *command) {
    cluster_note_failed_replicas(moves->cluster);
    if (context->session->kind != SESSION_INTERNAL &&
        replication_knows_moves(context_modules(context)->replication)) {
        moves_tell_replicas(moves, context);
        cluster_run_when_told(context, command->timeout_ms);
        return;
    }
    command->type = BUS_COMMAND_TAKE_SLOTS;
    if (!cluster_run_command(context, command)) return;
    struct slot_import *import = find(moves, context->argv[3]);
    if (import != NULL) finish(moves, import, MOVE_DONE, NULL);
}

/* Everything the source has sent was run, since this came after it on the same connection. */
static void take(struct command_context *context, struct slot_moves *moves,
                 struct slot_import *import) {
    struct bus_command command = {0};
    bool has_id = context_argument_is(context, 2, "COMMIT");
    if (!has_all_changes(context, moves, import)) return;
    if (!number_parse_u64(context->argv[4], &command.epoch) || (has_id && command.epoch == 0)) {
        reply_not_an_integer(context->reply);
        return;
    }
    uint64_t now_ms = clock_monotonic_ms();
    if (!is_within_promise(import)) {
        reply_error(context->reply, "ERR The time in which the slots may be taken is over");
        return;
    }
    command.timeout_ms = import->ready_ms + import->grant_ms + 1 - now_ms;
    struct slot_range *ranges;
    command.range_count = slot_set_ranges(import->move->slots, &ranges);
    command.ranges = ranges;
    struct handover_view view = moves_handover_view(moves, has_id ? command.epoch : 0);
    if (has_id && (view.is_bound || view.state == BUS_MOVE_OPEN)) {
        commit(context, moves, import, &command);
    } else {
        if (has_id) command.epoch = view.current_epoch + CLAIM_EPOCHS;
        claim(context, moves, &command);
    }
    mem_free(ranges);
}

/* -- what replicas are told -- */

static void replace_copies(struct slot_moves *moves, const uint8_t *slots) {
    uint8_t old[BUS_SLOT_BYTES];
    slot_copies_read(moves->copies, old);
    if (memcmp(old, slots, sizeof(old)) == 0) return;
    slot_copies_change(moves->copies, old, false);
    moves_change_copies(moves, slots, true, NULL, NULL);
}

/* What the primary says in its stream; it runs RELEASE to put COPIES there. False: it is no such
 * word. */
static bool obey_primary(struct command_context *context, struct slot_moves *moves) {
    uint8_t slots[BUS_SLOT_BYTES];
    bool is_own = context->session->kind == SESSION_INTERNAL;
    if (!is_own && context->session->kind != SESSION_PRIMARY) return false;
    // A primary of an earlier release says these, too. The bus brings the owners anyway.
    if (context_argument_is(context, 2, "GRANTED") || context_argument_is(context, 2, "LEFT") ||
        context_argument_is(context, 2, "TAKEN")) {
        reply_ok(context->reply);
        return true;
    }
    if (!context_argument_is(context, 2, is_own ? "RELEASE" : "COPIES") ||
        !slot_set_read_words(context->argv, context->argc, 3, slots))
        return false;
    if (is_own) {
        moves_release_copies(moves, context, slots);
    } else {
        replace_copies(moves, slots);
    }
    reply_ok(context->reply);
    return true;
}

void cluster_command_syncslots(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    struct slot_moves *moves = context_modules(context)->cluster->moves;
    if (obey_primary(context, moves)) return;
    struct slot_import *import = context->argc >= 4 ? find(moves, context->argv[3]) : NULL;
    bool is_own = import != NULL && import->id == 0 && import->session_id == context->session->id &&
                  !context->in_transaction;
    if (is_own) import->move->heard_ms = (uint64_t)context->now_ms;
    if ((context_argument_is(context, 2, "BEGIN") || context_argument_is(context, 2, "COMPLY")) &&
        context->argc >= 7) {
        begin(context, moves);
    } else if (context_argument_is(context, 2, "FEATURES") && context->argc == 3) {
        bool knows = replication_all_know_vrestore(context_modules(context)->replication);
        reply_simple(context->reply, knows ? MOVE_FEATURE_VRESTORE : "none");
    } else if (context_argument_is(context, 2, "REQUEST") && context->argc >= 7) {
        moves_obey_request(context, moves);
    } else if (context_argument_is(context, 2, "READY") && context->argc == 5 && is_own) {
        promise(context, moves, import);
    } else if ((context_argument_is(context, 2, "COMMIT") ||
                context_argument_is(context, 2, "TAKE")) &&
               context->argc == 5 && is_own) {
        take(context, moves, import);
    } else {
        reply_syntax_error(context->reply);
    }
}
