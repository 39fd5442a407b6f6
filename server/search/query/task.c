#include "server/search/query/task.h"

#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/dispatch/pool.h"
#include "server/search/catalog/catalog.h"
#include "server/search/query/shard.h"
#include "server/types/json/json.h"

struct task {
    struct search *search;
    struct fanout_task *fanout;
    struct parsed_request request;
    struct search_shard shard;
    struct pool_job job;
    enum shard_outcome outcome;
};

/* -- on a search thread -- */

static bool is_cancelled(void *arg) {
    struct task *task = arg;
    return fanout_task_is_cancelled(task->fanout) || pool_job_should_stop(&task->job);
}

static bool run_job(void *arg, struct turn *turn) {
    struct task *task = arg;
    const struct request_bounds bounds = {UINT64_MAX, is_cancelled, task};
    enum ledger_account account = ledger_enter(LEDGER_CLIENTS);
    task->outcome = shard_run_on_pool(&task->shard, turn, bounds, &task->fanout->part);
    ledger_leave(account);
    if (task->outcome == SHARD_UNFINISHED || task->job.is_stopped) return false;
    fanout_task_wake(task->fanout);
    return true;
}

/* -- on the worker -- */

static const struct search_command *find_command(const struct search *search, struct bytes name) {
    const struct search_command *const *each = search->commands;
    while (*each != NULL && !bytes_equal_text(name, (*each)->name))
        each++;
    return *each;
}

bool search_task_may_read(const struct fanout_task *task, const struct schema *schema) {
    for (size_t i = 0; i < schema->prefix_count; i++)
        if (!fanout_task_may_read_prefix(task, schema->prefixes[i])) return false;
    return true;
}

static bool take_statistics(struct parsed_request *request, const struct task_message *message) {
    for (size_t i = 0; i < request->query_count; i++) {
        if (message->statistics[i].len == 0) continue;
        request->queries[i].statistics = statistics_create();
        if (!statistics_add_encoded(request->queries[i].statistics, message->statistics[i]))
            return request_fail(&request->base, SEARCH_MALFORMED_ERROR);
    }
    return true;
}

static bool counts_key(void *fanout, struct bytes key, uint16_t slot) {
    return fanout_task_counts(fanout, slot, key);
}

static enum shard_outcome begin(struct task *task, struct command_context *context,
                                struct arena *arena) {
    struct search *search = task->search;
    struct fanout_task *fanout = task->fanout;
    struct task_message message;
    bool is_valid = task_message_read(fanout->request, arena, &message);
    const struct search_command *command = find_command(search, message.command);
    message.db = fanout->db;
    if (message.argc == 0) {
        message.argv = context->argv;
        message.argc = context->argc;
    }
    if (!is_valid || command == NULL || message.argc < 2) {
        request_fail(&task->request.base, SEARCH_MALFORMED_ERROR);
        return SHARD_FAILED;
    }
    const struct schema *schema =
        catalog_find(search->modules->catalog, fanout->db, message.argv[1]);
    message.steps_show_arrays =
        schema != NULL && message.schema_digest == (schema->digest ^ DIGEST_ASKS_FOR_ARRAYS);
    // The part stays empty, which makes the coordinator refresh the definitions.
    if (schema == NULL || (schema->digest != message.schema_digest && !message.steps_show_arrays))
        return SHARD_ANSWERED;
    if (!search_task_may_read(fanout, schema)) {
        request_fail(&task->request.base, CATALOG_NOT_PERMITTED);
        return SHARD_FAILED;
    }
    if (!parsed_request_init(&task->request, search, command, schema, &message) ||
        !take_statistics(&task->request, &message))
        return SHARD_FAILED;
    if (task->request.query_count == 1)
        paging_read(&task->request.base.paging, message.statistics[STATISTICS_WITH_PAGING]);
    task->shard = (struct search_shard){
        .request = &task->request,
        .scope.slots = search->modules->is_cluster ? fanout->slots : NULL,
        .scope.admits = fanout->skipped_count > 0 ? counts_key : NULL,
        .scope.arg = fanout,
        .gathers_statistics = message.gathers_statistics,
        .view.indexer = search->indexer,
        .view.index = live_index_ref(indexer_find(search->indexer, fanout->db, schema->name)),
    };
    return shard_run_on_worker(&task->shard, context, &fanout->part);
}

static struct task *create_task(struct fanout_task *fanout, struct command_context *context) {
    enum ledger_account account = ledger_enter(LEDGER_CLIENTS);
    struct task *task = mem_alloc_zero(sizeof(*task));
    struct arena arena = {0};
    task->search = fanout->service_state;
    task->fanout = fanout;
    task->job = (struct pool_job){.run = run_job,
                                  .arg = task,
                                  .can_begin_again = true,
                                  .share = context->session->usage.share};
    task->outcome = begin(task, context, &arena);
    arena_deinit(&arena);
    ledger_leave(account);
    return task;
}

static enum fanout_progress step(struct fanout_task *fanout, struct command_context *context) {
    if (fanout->state == NULL) fanout->state = create_task(fanout, context);
    struct task *task = fanout->state;
    switch (task->outcome) {
    case SHARD_ANSWERED:
        break;
    case SHARD_FAILED:
        reply_error_format(context->reply, "%.*s", BYTES_PRINTED(task->request.base.error));
        break;
    case SHARD_UNFINISHED:
        if (pool_submit(task->search->pool, &task->job)) return FANOUT_LATER;
        reply_error(context->reply, SEARCH_NO_THREAD_ERROR);
        break;
    case SHARD_DROPPED:
        return FANOUT_DECLINED;
    }
    return FANOUT_DONE;
}

static void release(void *state) {
    struct task *task = state;
    enum ledger_account account = ledger_enter(LEDGER_CLIENTS);
    parsed_request_deinit(&task->request);
    live_index_unref(task->shard.view.index);
    mem_free(task);
    ledger_leave(account);
}

const struct fanout_service search_service = {
    .name = "search",
    .types = 1u << RECORD_HASH | 1u << RECORD_JSON,
    .step = step,
    .release = release,
};
