/* STANDBY APPLY: runs the source's writes on some slots and advances their positions, in one unit. */
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/command/entry.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/execution/foreign_effect.h"
#include "server/resp/request.h"
#include "server/standby/standby_internal.h"
#include "server/upkeep/deletion.h"

enum { SLOTS = 3, EXPECTED, NEXT, MODE, EFFECTS }; /* Arguments. */

struct batch {
    struct command_context *context;
    struct slot_set slots;
    struct position expected;
    struct position next;
    struct request parsed;
    struct session session;
    struct buffer error;
};

/* The slot that has all keys of the effect, or SLOT_COUNT. */
static unsigned find_slot(const struct batch *batch, const struct command_request *effect) {
    enum { FEW = 8 };
    uint32_t few[FEW];
    int count = command_keys(effect->entry->row, effect->argv, effect->argc, few, NULL, FEW);
    uint32_t *keys = count > FEW ? mem_alloc((size_t)count * sizeof(*keys)) : few;
    if (keys != few)
        command_keys(effect->entry->row, effect->argv, effect->argc, keys, NULL, (uint32_t)count);
    unsigned slot = SLOT_COUNT;
    for (int i = 0; i < count; i++) {
        unsigned other =
            databases_key_slot(batch->context->databases, batch->session.db, effect->argv[keys[i]]);
        slot = i == 0 || other == slot ? other : SLOT_COUNT;
    }
    if (keys != few) mem_free(keys);
    return slot;
}

static bool loads_functions(const struct command *row) {
    return row->group == GROUP_SCRIPTING && strcmp(row->name, "restore") == 0;
}

/* NULL, or why the effect can't run. */
static const char *check_effect(struct batch *batch, const struct command_request *effect) {
    if (effect->entry == NULL) return "the standby does not know it";
    const struct command *row = effect->entry->row;
    if (!command_arity_fits(row, effect->argv, effect->argc)) return "wrong number of arguments";
    if (loads_functions(row)) return NULL;
    if ((row->flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE)) == 0 ||
        (row->flags & (COMMAND_PUBSUB | COMMAND_ADMIN)) != 0 || row->group == GROUP_SCRIPTING ||
        strcmp(row->name, "migrate") == 0)
        return "it is no write to keys";
    unsigned slot = find_slot(batch, effect);
    return slot < SLOT_COUNT && slot_set_has(&batch->slots, slot)
               ? NULL
               : "its keys are not in one of the slots";
}

/* A write that fails leaves its slot incomplete. The other slots go on. */
static const char *run_effect(struct batch *batch, const struct command_request *effect) {
    uint32_t errors = batch->session.reply.error_count;
    dispatch_run_foreign(batch->context, &batch->session, effect);
    if (UNLIKELY(batch->session.reply.error_count != errors) &&
        !loads_functions(effect->entry->row))
        databases_positions(batch->context->databases)[find_slot(batch, effect)].state =
            POSITION_PARTIAL;
    return NULL;
}

/* False after an error reply. */
static bool visit_effects(struct batch *batch,
                          const char *(*visit)(struct batch *, const struct command_request *)) {
    static const struct request_limits limits = {UINT64_MAX / 4, true};
    struct command_context *context = batch->context;
    struct bytes rest = context->argv[EFFECTS];
    batch->session.db = 0;
    for (size_t len, need; rest.len > 0; rest = bytes_from(rest, len)) {
        if (rest.data[0] != '*' ||
            request_parse(&batch->parsed, rest, &limits, &len, &need) != REQUEST_COMPLETE ||
            batch->parsed.argc == 0) {
            reply_error(context->reply, "ERR The effects are not a list of whole commands");
            return false;
        }
        struct command_request effect = {.argv = batch->parsed.argv,
                                         .argc = batch->parsed.argc,
                                         .wire = bytes_of(rest.data, len)};
        uint64_t db;
        const char *problem = NULL;
        if (effect.argc != 2 || !bytes_equal_text(effect.argv[0], "SELECT")) {
            effect.entry = command_table_resolve_logged(
                context_modules(context)->commands, effect.argv, effect.argc, &effect.container);
            problem = visit(batch, &effect);
        } else if (number_parse_u64(effect.argv[1], &db) && db < context_database_count(context)) {
            batch->session.db = (uint32_t)db;
        } else {
            problem = "the standby lacks this database: see cluster-databases";
        }
        if (problem == NULL) continue;
        char name[64];
        reply_error_format(context->reply, "ERR Can't apply '%s': %s",
                           bytes_to_text(effect.argv[0], name, sizeof(name)), problem);
        return false;
    }
    return true;
}

/* Invariants 2 and 5. */
static const char *find_conflict(const struct batch *batch) {
    struct databases *databases = batch->context->databases;
    const struct cluster *cluster = context_modules(batch->context)->cluster;
    struct standby_epoch epoch = standby_epoch_of(databases_standby_epoch(databases));
    if (epoch.role == STANDBY_ACTIVE || epoch.link != batch->next.link)
        return "CONFLICT This cluster is no standby of that link";
    const struct position *positions = databases_positions(databases);
    SLOT_SET_FOR_EACH (slot, &batch->slots) {
        if (!cluster_has_all_keys(cluster, slot) ||
            cluster->migration->is_handing_over(cluster->moves, slot))
            return "CONFLICT A slot is moving, or has another owner";
        if (!position_equal(&positions[slot], &batch->expected))
            return "CONFLICT A slot has another position";
    }
    return NULL;
}

static void commit(struct batch *batch) {
    struct command_context *context = batch->context;
    struct position *positions = databases_positions(context->databases);
    struct buffer text = {0};
    bool replaces = context_argument_is(context, MODE, "REPLACE");
    context->sees_expired = true;
    SLOT_SET_FOR_EACH (slot, &batch->slots) {
        if (replaces) upkeep_delete_slot(context->worker, context, (uint16_t)slot, UINT32_MAX);
        positions[slot] = batch->next;
    }
    visit_effects(batch, run_effect);
    positions_write(positions, &batch->slots, &text);
    const struct bytes argv[] = {POSITIONS_COMMAND, buffer_view(&text)};
    context_propagate(context, argv, ARRAY_COUNT(argv));
    buffer_deinit(&text);
    if (batch->session.reply.error_count == 0) return reply_ok(context->reply);
    reply_error_format(context->reply, "PARTIAL A write has failed: %.*s",
                       BYTES_PRINTED(bytes_trim(buffer_view(&batch->error))));
}

void standby_command_apply(struct command_context *context) {
    struct batch batch = {.context = context};
    struct buffer replies = {0};
    if (!cluster_is_enabled(context)) return;
    if (!slot_set_read(context->argv[SLOTS], &batch.slots) ||
        !position_read(context->argv[EXPECTED], &batch.expected) ||
        !position_read(context->argv[NEXT], &batch.next) ||
        !(context_argument_is(context, MODE, "KEEP") ||
          context_argument_is(context, MODE, "REPLACE")))
        return reply_syntax_error(context->reply);
    const char *refusal = find_conflict(&batch);
    if (refusal == NULL && !command_room_admit_writes(context)) refusal = NO_ROOM_ERROR;
    if (refusal != NULL) return reply_error(context->reply, refusal);
    session_init(&batch.session, 0, &replies);
    session_trust(&batch.session);
    batch.session.kind = SESSION_IMPORTER;
    batch.session.reply.is_muted = true;
    batch.session.reply.muted_error = &batch.error;
    if (visit_effects(&batch, check_effect)) commit(&batch);
    session_deinit(&batch.session);
    request_deinit(&batch.parsed);
    buffer_deinit(&batch.error);
    buffer_deinit(&replies);
}

void standby_command_positions(struct command_context *context) {
    if (context->session->kind < SESSION_IMPORTER)
        return reply_error(context->reply,
                           "ERR STANDBY POSITIONS is only for replication and slot moves");
    if (!databases_read_positions(context->databases, context->argv[2]))
        return reply_syntax_error(context->reply);
    context_propagate(context, context->argv, context->argc);
    reply_ok(context->reply);
}
