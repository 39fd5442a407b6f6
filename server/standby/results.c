/* Follows a write across slots in the stream by its result on each key, for followers (adr/0195).
 *
 * The slots may be on different nodes of a standby, where the command itself can't run. Replicas run
 * the command, and only acknowledge the mark: REPLCONF GETACK * RESULT <commands on one key each>.
 */
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/base/pressure/pressure.h"
#include "server/command/entry.h"
#include "server/replication/lineage.h"
#include "server/resp/request.h"
#include "server/standby/standby_internal.h"
#include "server/types/generic/generic.h"
#include "server/types/list/list.h"

enum {
    /* Every replica gets the mark. Without one, a follower copies the slots. */
    RESULT_MAX_BYTES = 8 << 20,
    RESULT_COPIES = 4, /* The payload, the mark, the unit and the journal. */
    SAMPLES = 5,
};

struct result {
    struct command_context *context;
    const struct bytes *argv; /* Of the effect. */
    uint32_t argc;
    uint32_t db;
    struct buffer text;
};

static bool is(const struct result *result, uint32_t index, const char *word) {
    return index < result->argc && bytes_equal_text_nocase(result->argv[index], word);
}

static bool has_room(const struct result *result, size_t len) {
    len += result->text.len;
    return len <= RESULT_MAX_BYTES && pressure_fits(PRESSURE_WORK, RESULT_COPIES * len);
}

/* The name is one of the command's keys. An expired key counts, as it does for a replica. */
static const struct record *find_record(const struct result *result, struct bytes name) {
    struct command_context *context = result->context;
    for (const struct key *key = context->keys; key < context->keys + context->key_count; key++)
        if (bytes_equal(key->name, name))
            return keyspace_find_entry(context_keyspace(context, result->db, key), key).record;
    return NULL;
}

static bool fits(const struct result *result, const struct data_type *type,
                 const struct record *record, size_t samples) {
    return has_room(result,
                    record_memory_used(record) + (type->unpacked_bytes != NULL
                                                      ? type->unpacked_bytes(record, samples)
                                                      : type->memory_used(record)));
}

static bool append_value(struct result *result, struct bytes name) {
    const struct record *record = find_record(result, name);
    if (record == NULL) {
        request_append(&result->text, (const struct bytes[]){BYTES_LITERAL("DEL"), name}, 2);
        return true;
    }
    const struct data_type *type = databases_type(result->context->databases, record);
    // The estimate spares a long value the walk over all its elements.
    if (!fits(result, type, record, SAMPLES) || !fits(result, type, record, 0)) return false;
    struct buffer payload = {0};
    char digits[NUMBER_TEXT_MAX];
    generic_write_payload(type, record, result->context->types, &payload);
    const struct bytes argv[] = {
        BYTES_LITERAL("RESTORE"),
        name,
        bytes_of(digits, number_format_i64(record_deadline_ms(record), digits)),
        buffer_view(&payload),
        BYTES_LITERAL("REPLACE"),
        BYTES_LITERAL("ABSTTL")};
    request_append(&result->text, argv, ARRAY_COUNT(argv));
    buffer_deinit(&payload);
    return true;
}

/* A queue may be long, and only one element has moved. */
static bool append_pop_and_push(struct result *result) {
    bool pops_head = is(result, 3, "LEFT");
    bool pushes_head = !is(result, 4, "RIGHT");
    const struct record *target = find_record(result, result->argv[2]);
    if (target == NULL || record_type(target) != RECORD_LIST) return false;
    struct list_cursor cursor;
    char scratch[NUMBER_TEXT_MAX];
    list_cursor_begin(&cursor, target, pushes_head ? 0 : list_count(target) - 1);
    const struct bytes pop[] = {bytes_of_text(pops_head ? "LPOP" : "RPOP"), result->argv[1]};
    const struct bytes push[] = {bytes_of_text(pushes_head ? "LPUSH" : "RPUSH"), result->argv[2],
                                 list_cursor_text(&cursor, scratch)};
    bool is_short = has_room(result, push[2].len);
    if (is_short) request_append(&result->text, pop, ARRAY_COUNT(pop));
    if (is_short) request_append(&result->text, push, ARRAY_COUNT(push));
    list_cursor_end(&cursor);
    return is_short;
}

/* COPY may write to another database. */
static void select_target(struct result *result) {
    uint64_t db;
    for (uint32_t i = 3; is(result, 0, "COPY") && i + 1 < result->argc; i++) {
        if (!is(result, i, "DB") || !number_parse_u64(result->argv[i + 1], &db)) continue;
        result->db = (uint32_t)db;
        request_append(&result->text,
                       (const struct bytes[]){BYTES_LITERAL("SELECT"), result->argv[i + 1]}, 2);
    }
}

/* False: the effect needs no result, or that is too long. */
static bool append_result(struct result *result, const struct command *row) {
    int count = command_keys(row, result->argv, result->argc, NULL, NULL, 0);
    if (count < 2) return false;
    uint32_t *keys = mem_alloc(2 * (size_t)count * sizeof(*keys));
    uint32_t *flags = keys + count;
    command_keys(row, result->argv, result->argc, keys, flags, (uint32_t)count);
    const struct databases *databases = result->context->databases;
    uint16_t slot = databases_key_slot(databases, result->db, result->argv[keys[0]]);
    bool is_whole = is(result, 0, "SORT"); // Its patterns name further keys.
    for (int i = 1; i < count; i++)
        is_whole |= databases_key_slot(databases, result->db, result->argv[keys[i]]) != slot;
    if (is_whole && (is(result, 0, "LMOVE") || is(result, 0, "RPOPLPUSH"))) {
        is_whole = append_pop_and_push(result);
    } else {
        select_target(result);
        for (int i = 0; is_whole && i < count; i++)
            is_whole = (flags[i] & KEY_RO) != 0 || append_value(result, result->argv[keys[i]]);
    }
    mem_free(keys);
    return is_whole;
}

/* The follower splits some commands by itself. Outside a cluster the keys have no slots yet. */
static bool may_need_result(const struct command_context *context) {
    static const char *const split[] = {"del", "unlink", "mset", "msetnx", "smove", "ts.madd"};
    const char *name = context->command->name;
    for (size_t i = 0; i < ARRAY_COUNT(split); i++)
        if (strcmp(name, split[i]) == 0) return false;
    for (uint32_t i = 1; i < context->key_count; i++)
        if (context->keys[i].slot != context->keys[0].slot) return true;
    return context_modules(context)->cluster == NULL;
}

/* The effects of a script are those of the commands that it calls, which come here one by one. */
void results_note_write(struct command_context *context) {
    static const struct request_limits limits = {UINT64_MAX / 4, true};
    const struct command_modules *modules = context_modules(context);
    const struct journal_unit *unit = context->unit;
    if (context->command->group == GROUP_SCRIPTING || unit->count == 0 ||
        (context->command->flags & COMMAND_WRITE) == 0 ||
        !replication_is_followed(modules->replication) || !may_need_result(context))
        return;
    size_t begin = unit->count == 1 ? 0 : unit->effects[unit->count - 2].end;
    struct request effect = {0};
    struct result result = {context, .db = unit->effects[unit->count - 1].db};
    size_t len;
    size_t need;
    if (request_parse(&effect, bytes_from(buffer_view(&unit->bytes), begin), &limits, &len,
                      &need) == REQUEST_COMPLETE) {
        result.argv = effect.argv;
        result.argc = effect.argc;
        const struct command *row =
            command_table_find_line(modules->commands, effect.argv, effect.argc);
        if (row != NULL && append_result(&result, row)) {
            const struct bytes mark[] = {BYTES_LITERAL("REPLCONF"), BYTES_LITERAL("GETACK"),
                                         BYTES_LITERAL("*"), BYTES_LITERAL("RESULT"),
                                         buffer_view(&result.text)};
            context_propagate_to_replicas(context, mark, ARRAY_COUNT(mark));
        }
    }
    buffer_deinit(&result.text);
    request_deinit(&effect);
}
