#include "tools/cluster/executor/plans/room.h"

#include "server/base/mem.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/executor/nodes/load.h"
#include "tools/cluster/executor/nodes/slot_stats.h"
#include "tools/cluster/plan/figures.h"
#include "tools/cluster/plan/info_text.h"
#include "tools/cluster/plan/memory_balance.h"

/* Closing an open slot is a repair, which is never refused. */
static bool is_new_move(const struct step *step) {
    return step->kind == STEP_MOVE_SLOTS &&
           (slot_set_count(&step->slots) >
            step->node->migrating.count + step->other->importing.count);
}

/* NULL after an error, which was reported. */
static struct reply *read_info(struct executor *executor, const struct member *member) {
    struct reply *info = NULL;
    struct buffer why = {0};
    enum query_status status = QUERY_NO_REPLY;
    if (member->client != NULL)
        status = query_text(member->client, "INFO", &info, &why);
    else
        buffer_append_text(&why, "it is not reachable");
    return executor_expect_answer(executor, member->node, status, &why) ? info : NULL;
}

static MUST_USE bool read_use(struct executor *executor, const struct member *member,
                              const struct plan *moves, struct memory_use *out) {
    size_t given = 0;
    bool receives = false;
    for (size_t i = 0; i < moves->count; i++) {
        if (moves->items[i].node == member->node) given += slot_set_count(&moves->items[i].slots);
        receives |= moves->items[i].other == member->node;
    }
    if (given == 0 && !receives) return true;
    struct reply *info = read_info(executor, member);
    if (info == NULL) return false;
    *out = memory_read_use(info->text);
    out->is_emptied = !receives && given == slot_set_count(&member->node->slots);
    reply_destroy(info);
    return true;
}

/* What the source does not measure by slot is shared out by the number of keys. */
static MUST_USE bool estimate_bytes(struct executor *executor, const struct member *source,
                                    const struct step *step, int64_t *out) {
    struct reply *info = step->keys != STEP_SIZE_UNKNOWN ? read_info(executor, source) : NULL;
    if (info == NULL) return false;
    bool is_measured = step->bytes != STEP_SIZE_UNKNOWN;
    uint64_t rest =
        info_number(info->text, is_measured ? "used_memory_tables" : "used_memory_dataset");
    uint64_t keys = info_key_count(info->text);
    reply_destroy(info);
    double share = keys > 0 ? (double)step->keys / (double)keys : 0;
    *out = (int64_t)(is_measured ? step->bytes : 0) + (int64_t)((double)rest * share);
    return true;
}

static MUST_USE bool add_gains(struct executor *executor, struct plan *moves,
                               struct memory_use *uses) {
    executor_measure_steps(executor, moves->items, moves->count);
    for (size_t i = 0; i < moves->count; i++) {
        const struct member *source = executor_member(executor, moves->items[i].node);
        const struct member *target = executor_member(executor, moves->items[i].other);
        int64_t bytes = 0;
        if (!estimate_bytes(executor, source, &moves->items[i], &bytes)) return false;
        uses[source - executor->members].gain_bytes -= bytes;
        uses[target - executor->members].gain_bytes += bytes;
    }
    return true;
}

static void refuse(struct executor *executor, const struct cluster_node *node,
                   const struct memory_use *use) {
    struct buffer sizes = {0};
    figures_append_size(use->before_bytes + use->gain_bytes, &sizes);
    buffer_append_format(&sizes, ", over %d%% of its memory limit of ", MEMORY_FULL_PERCENT);
    figures_append_size(use->limit_bytes, &sizes);
    report_error(
        &executor->report,
        "[ERR] %s:%d has too little memory for the slots: it would hold about %.*s. Raise "
        "maxmemory, delete keys or keep more shards. --cluster-ignore-memory moves the slots "
        "anyway, and the node may then %s.\n",
        node->host, node->port, BYTES_PRINTED(buffer_view(&sizes)),
        use->evicts ? "evict keys" : "run out of memory");
    executor_flush(executor);
    buffer_deinit(&sizes);
}

bool executor_expect_room(struct executor *executor, const struct plan *plan) {
    if (executor->context->options.ignores_memory) return true;
    struct plan moves = {0};
    for (size_t i = 0; i < plan->count; i++) {
        const struct step *step = &plan->items[i];
        if (is_new_move(step))
            plan_add(&moves, STEP_MOVE_SLOTS, step->node, step->other)->slots = step->slots;
    }
    if (moves.count == 0) return true;
    size_t count = executor->nodes.count;
    struct memory_use *uses = mem_alloc_zero(count * sizeof(*uses));
    bool is_known = true;
    bool has_limit = false;
    for (size_t i = 0; i < count && is_known; i++) {
        is_known = read_use(executor, &executor->members[i], &moves, &uses[i]);
        has_limit |= uses[i].limit_bytes > 0;
    }
    is_known = is_known && (!has_limit || add_gains(executor, &moves, uses));
    size_t full = is_known ? memory_find_overfull(uses, count) : count;
    if (full < count) refuse(executor, executor->nodes.items[full], &uses[full]);
    if (!is_known)
        report_error(&executor->report,
                     "[ERR] Can't check whether the nodes have enough memory for the slots. "
                     "--cluster-ignore-memory moves them anyway.\n");
    mem_free(uses);
    plan_deinit(&moves);
    return is_known && full == count;
}
