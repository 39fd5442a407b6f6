#include "server/dispatch/execution/cost.h"

#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/command/entry.h"
#include "server/keyspace/key.h"

enum {
    ARGUMENT_NS = 200, /* To look up or insert one key or element. */
    FEW_KEYS = 16,
};

static bool overwrites_key(const struct command *command) {
    uint32_t flags = 0;
    for (unsigned i = 0; i < COMMAND_KEY_SPEC_MAX; i++)
        flags |= command->keys[i].flags;
    return (flags & KEY_OW) != 0 || cost_has_destination(command);
}

static uint64_t cost_of_arguments(uint32_t argc, size_t bytes) {
    return min_u64((uint64_t)argc * ARGUMENT_NS + cost_of_copying(bytes), COST_MAX_NS);
}

static uint64_t add_cost_of_data(uint64_t ns, const struct cost_query *query) {
    const struct cost_model *model = &query->command->cost;
    ns += min_u64(model->estimate(query), COST_MAX_NS);
    if (UNLIKELY(cost_frees_in_place(query->context->types, COST_OVERWRITES)) &&
        model->condition != COST_IF_FREEING && overwrites_key(query->command))
        ns += cost_of_freeing(query);
    return min_u64(ns, COST_MAX_NS);
}

static uint64_t add_cost_of_request(uint64_t ns, const struct command_context *context) {
    const struct cost_query query = {
        .context = context,
        .command = context->command,
        .argv = context->argv,
        .argc = context->argc,
        .db = context->session->db,
        .keys = context->keys,
        .key_count = context->key_count,
    };
    return add_cost_of_data(ns, &query);
}

uint64_t cost_estimate_ns(const struct command_context *context) {
    size_t bytes = context->request->wire.len;
    if (UNLIKELY(bytes == 0)) bytes = context_arguments_len(context);
    // The one long value of a SET stays in the buffer in which it has arrived, unless it is journaled.
    if ((context->command->flags & COMMAND_ADOPTS_VALUE) != 0 && context->key_count == 1 &&
        !context->is_journaled && (context->command->keys[0].flags & KEY_INSERT) == 0)
        bytes = 0;
    uint64_t ns = cost_of_arguments(context->argc, bytes);
    if (!cost_model_applies(&context->command->cost, context, context->argc, false)) return ns;
    return add_cost_of_request(ns, context);
}

uint64_t cost_estimate_worst_ns(const struct command_context *context) {
    return add_cost_of_request(cost_of_arguments(context->argc, context->request->wire.len),
                               context);
}

/* The plan of EXEC does not say which of its keys belong to which command, so this finds them again. */
static NOINLINE uint64_t add_cost_of_queued(uint64_t ns, const struct command_context *context,
                                            const struct command_request *queued, uint32_t db) {
    const struct command *command = queued->entry->row;
    uint32_t few_positions[FEW_KEYS];
    struct key few_keys[FEW_KEYS];
    uint32_t *positions = few_positions;
    struct key *keys = few_keys;
    int found = queued->entry->has_keys
                    ? command_keys(command, queued->argv, queued->argc, positions, NULL, FEW_KEYS)
                    : 0;
    uint32_t count = found < 0 ? 0 : (uint32_t)found;
    if (count > FEW_KEYS) {
        positions = mem_alloc(count * sizeof(*positions));
        keys = mem_alloc(count * sizeof(*keys));
        (void)command_keys(command, queued->argv, queued->argc, positions, NULL, count);
    }
    for (uint32_t i = 0; i < count; i++)
        key_init(&keys[i], context->databases, command_key_database(command, db),
                 queued->argv[positions[i]]);
    const struct cost_query query = {
        .context = context,
        .command = command,
        .argv = queued->argv,
        .argc = queued->argc,
        .db = db,
        .keys = keys,
        .key_count = count,
        .is_queued = true,
    };
    ns = add_cost_of_data(ns, &query);
    if (keys != few_keys) {
        mem_free(keys);
        mem_free(positions);
    }
    return ns;
}

uint64_t cost_estimate_queued_ns(const struct command_context *context,
                                 const struct command_request *queued, uint32_t db) {
    size_t bytes = 0;
    for (uint32_t i = 1; i < queued->argc; i++)
        bytes += queued->argv[i].len;
    uint64_t ns = cost_of_arguments(queued->argc, bytes);
    return cost_model_applies(&queued->entry->row->cost, context, queued->argc, true)
               ? add_cost_of_queued(ns, context, queued, db)
               : ns;
}
