/* Checks the source's writes in a batch, and runs them as a replica would. */
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/command/entry.h"
#include "server/config/redis_version.h"
#include "server/dispatch/catalog_hooks.h"
#include "server/dispatch/execution/batch.h"
#include "server/dispatch/execution/foreign_effect.h"
#include "server/dispatch/replay/origin.h"
#include "server/index/schema/definitions_commands.h"
#include "server/standby/standby_internal.h"
#include "server/upkeep/deletion.h"

static const struct request_limits limits = {UINT64_MAX / 4, true};

/* The slot that has all keys of the effect, or SLOT_COUNT. */
static unsigned find_slot(const struct command_context *context, uint32_t db,
                          const struct command_request *effect) {
    enum { FEW = 8 };
    if (UNLIKELY(!effect->entry->has_keys) && definitions_is_command(effect->argv[0]))
        return DEFINITIONS_SLOT;
    uint32_t few[FEW];
    int count = command_keys(effect->entry->row, effect->argv, effect->argc, few, NULL, FEW);
    uint32_t *keys = count > FEW ? mem_alloc((size_t)count * sizeof(*keys)) : few;
    if (keys != few)
        command_keys(effect->entry->row, effect->argv, effect->argc, keys, NULL, (uint32_t)count);
    unsigned slot = SLOT_COUNT;
    for (int i = 0; i < count; i++) {
        unsigned other = databases_key_slot(context->databases, db, effect->argv[keys[i]]);
        slot = i == 0 || other == slot ? other : SLOT_COUNT;
    }
    if (keys != few) mem_free(keys);
    return slot;
}

static bool loads_functions(const struct command *row) {
    return row->group == GROUP_SCRIPTING && strcmp(row->name, "restore") == 0;
}

static bool is_select(const struct command_request *effect, uint64_t *out_db) {
    return effect->argc == 2 && bytes_equal_text(effect->argv[0], "SELECT") &&
           number_parse_u64(effect->argv[1], out_db);
}

/* ORIGIN names the version of Redis that has run the following writes (adr/0157). */
static bool is_origin(const struct command_request *effect) {
    return effect->argc == 2 && bytes_equal_text(effect->argv[0], "ORIGIN");
}

/* The source's names count, whatever rename-command says here. */
static void resolve(const struct command_context *context, struct command_request *effect) {
    effect->entry = command_table_resolve_logged(context_modules(context)->commands, effect->argv,
                                                 effect->argc, &effect->container);
}

/* -- flushes, which empty just the batch's slots -- */

static bool is_flush(const struct command_request *effect) {
    return effect->argc == 1 && (bytes_equal_text(effect->argv[0], "FLUSHDB") ||
                                 bytes_equal_text(effect->argv[0], "FLUSHALL"));
}

static bool flushes_all(const struct command_request *flush) {
    return bytes_equal_text(flush->argv[0], "FLUSHALL");
}

/* The follower then copies the slots, and a copy can be installed in steps. */
static bool is_too_long(const struct command_context *context, const struct slot_set *slots,
                        const struct command_request *flush, uint32_t db) {
    if (flushes_all(flush))
        return standby_needs_steps(context, standby_count_keys(context, slots), 0);
    const struct keyspace *keyspace = databases_whole_if_any(context->databases, db);
    uint64_t count = 0;
    SLOT_SET_FOR_EACH (slot, slots)
        count += keyspace == NULL ? 0 : keyspace_slot_count(keyspace, (uint16_t)slot);
    return standby_needs_steps(context, count, 0);
}

static void run_flush(struct command_context *context, const struct slot_set *slots,
                      struct session *session, const struct command_request *flush) {
    if (slot_set_has(slots, DEFINITIONS_SLOT))
        context_modules(context)->catalog_hooks->source_flushed(
            context, flushes_all(flush) ? CATALOG_ALL_DATABASES : session->db);
    SLOT_SET_FOR_EACH (slot, slots) {
        if (databases_slot_keys(context->databases, (uint16_t)slot) == 0) continue;
        if (flushes_all(flush)) {
            upkeep_delete_slot(context->worker, context, (uint16_t)slot, UINT32_MAX);
        } else if (!upkeep_delete_in_database(context, session->db, (uint16_t)slot)) {
            databases_positions(context->databases)[slot].state = POSITION_PARTIAL;
            reply_error(&session->reply, "OOM The deletions of a flush do not fit into memory");
        }
    }
}

/* -- all effects -- */

/* NULL, or why the effect can't run. */
static const char *find_problem(const struct command_context *context, const struct slot_set *slots,
                                struct command_request *effect, uint32_t *db) {
    uint64_t selected;
    if (is_origin(effect)) return NULL;
    if (is_select(effect, &selected)) {
        *db = (uint32_t)selected;
        return selected < context_database_count(context)
                   ? NULL
                   : "the standby lacks this database: see cluster-databases";
    }
    if (is_flush(effect))
        return is_too_long(context, slots, effect, *db) ? "it deletes too many keys at once" : NULL;
    resolve(context, effect);
    if (effect->entry == NULL) return "the standby does not know it";
    const struct command *row = effect->entry->row;
    if (!command_arity_fits(row, effect->argv, effect->argc)) return "wrong number of arguments";
    if (loads_functions(row)) return NULL;
    if ((row->flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE)) == 0 ||
        (row->flags & (COMMAND_PUBSUB | COMMAND_ADMIN)) != 0 || row->group == GROUP_SCRIPTING ||
        strcmp(row->name, "migrate") == 0)
        return "it is no write to keys";
    unsigned slot = find_slot(context, *db, effect);
    return slot < SLOT_COUNT && slot_set_has(slots, slot) ? NULL
                                                          : "its keys are not in one of the slots";
}

bool effects_check(struct command_context *context, const struct slot_set *slots, struct bytes text,
                   uint32_t db, size_t *out_count) {
    struct request parsed = {0};
    *out_count = 0;
    for (size_t len, need; text.len > 0; text = bytes_from(text, len)) {
        if (text.data[0] != '*' ||
            request_parse(&parsed, text, &limits, &len, &need) != REQUEST_COMPLETE ||
            parsed.argc == 0) {
            reply_error(context->reply, "ERR The effects are not a list of whole commands");
            break;
        }
        struct command_request effect = {.argv = parsed.argv, .argc = parsed.argc};
        const char *problem = find_problem(context, slots, &effect, &db);
        *out_count += effect.entry != NULL;
        if (problem == NULL) continue;
        char name[64];
        reply_error_format(context->reply, "ERR Can't apply '%s': %s",
                           bytes_to_text(effect.argv[0], name, sizeof(name)), problem);
        break;
    }
    request_deinit(&parsed);
    return text.len == 0;
}

static void run_effect(struct command_context *context, const struct slot_set *slots,
                       struct session *session, struct command_request *effect) {
    uint32_t errors = session->reply.error_count;
    uint64_t selected;
    if (is_select(effect, &selected)) {
        session->db = (uint32_t)selected;
        return;
    }
    if (is_origin(effect)) {
        replay_origin_set(context_modules(context)->dispatcher,
                          redis_version_number(effect->argv[1]));
        return;
    }
    if (is_flush(effect)) return run_flush(context, slots, session, effect);
    resolve(context, effect);
    effect->has_key = false; // The key was hashed before the SELECTs had run.
    dispatch_run_foreign(context, session, effect);
    if (UNLIKELY(session->reply.error_count != errors) && !loads_functions(effect->entry->row))
        databases_positions(context->databases)[find_slot(context, session->db, effect)].state =
            POSITION_PARTIAL;
}

bool effects_run(struct command_context *context, const struct slot_set *slots, struct bytes text,
                 uint32_t *db) {
    struct command_batch ahead = {0}; // This batch prefetches the keys.
    struct buffer replies = {0};
    struct buffer error = {0};
    struct session session;
    session_init(&session, 0, &replies);
    session_trust(&session);
    session.kind = SESSION_IMPORTER;
    session.db = *db;
    session.reply.is_muted = true;
    session.reply.muted_error = &error;
    replay_origin_set(context_modules(context)->dispatcher, REPLAY_ORIGIN_UNKNOWN);
    for (size_t need; text.len > 0 && command_batch_read(&ahead, context->worker, &session, text,
                                                         &limits, &need) == REQUEST_COMPLETE;) {
        for (uint32_t i = 0; i < ahead.count; i++) {
            run_effect(context, slots, &session, &ahead.commands[i]);
            text = bytes_from(text, ahead.commands[i].wire.len);
        }
        command_batch_end(&ahead);
    }
    *db = session.db;
    bool is_whole = session.reply.error_count == 0;
    if (!is_whole)
        reply_error_format(context->reply, "PARTIAL A write has failed: %.*s",
                           BYTES_PRINTED(bytes_trim(buffer_view(&error))));
    session_deinit(&session);
    command_batch_deinit(&ahead);
    buffer_deinit(&error);
    buffer_deinit(&replies);
    return is_whole;
}
