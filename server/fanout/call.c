/* A command at the entry: it blocks the client, alternates between rounds and merges, and ends with
 * the reply. */
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/access.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/execution/offload.h"
#include "server/fanout/engine.h"
#include "server/waiting/session_host.h"

enum {
    CLIENT_CHECK_MS = 100, /* So soon a waiting call notices that its client is gone. */
    /* A long reply waits so long for a client that does not read. Then the rest goes into the client's
     * output buffer, where its limits apply. */
    READER_PATIENCE_MS = 2000,
};

enum call_stage { CALL_ASKING, CALL_MERGING, CALL_ENDED };

struct call {
    struct job job;
    struct fanout_call public;
    struct fanout_caller caller;
    struct round_owner owner;
    struct round *round;
    _Atomic enum call_stage stage;

    struct command_request command;
    struct buffer arguments; /* The memory of the command, */
    struct buffer user;      /* and of the other texts in owner.request. */
    struct buffer readable;

    uint64_t began_ticks;
    bool is_muted;
    _Atomic bool has_replied; /* The reply has begun, so no error can take its place. */
    uint64_t drained_ms;      /* When the client last had little to read. */
};

static struct call *call_of(const struct fanout_call *public) {
    return (struct call *)((char *)public - offsetof(struct call, public));
}

static struct session_host *host_of(const struct call *call) {
    return call->job.worker->fanout->modules->host;
}

/* -- for callers -- */

enum fanout_progress fanout_ask(struct fanout_call *public, const struct fanout_round *round) {
    struct call *call = call_of(public);
    struct round *previous = call->round; // The new request may lie in one of its parts.
    call->round = round_create(&call->owner, round);
    round_destroy(previous);
    public->parts = NULL;
    public->part_count = 0;
    call->stage = CALL_ASKING;
    return FANOUT_AGAIN;
}

static bool is_late(const struct call *call) {
    return !call->has_replied && clock_monotonic_ms() >= call->owner.deadline_ms;
}

bool fanout_call_is_cancelled(const struct fanout_call *call) {
    return call_of(call)->stage == CALL_ENDED || is_late(call_of(call));
}

void fanout_call_wake(struct fanout_call *call) {
    job_wake(&call_of(call)->job);
}

struct node_id fanout_own_node(const struct fanout *fanout) {
    return fanout->host->own_node(fanout);
}

/* -- one step -- */

static void fail(struct call *call, struct session *session, const char *error) {
    call->stage = CALL_ENDED;
    if (call->has_replied) {
        session->reply.is_cut = true;
    } else {
        reply_error(&session->reply, error);
    }
}

static void call_merge(void *arg, struct command_context *context) {
    struct call *call = arg;
    enum fanout_progress progress = call->caller.merge(&call->public, context);
    ASSERT(progress != FANOUT_DECLINED && (progress != FANOUT_LATER || !context->in_transaction));
    call->job.is_away = progress == FANOUT_LATER;
    if (progress == FANOUT_AGAIN) call->job.due_ms = 0;
    if (progress == FANOUT_DONE) call->stage = CALL_ENDED;
}

static void merge(struct call *call, struct session *session) {
    const struct continuation continuation = {
        .session = session,
        .request = &call->command,
        .outer = call->owner.outer,
        .step = call_merge,
        .arg = call,
    };
    size_t written_bytes = reply_written_bytes(&session->reply);
    size_t lent_bytes = session->reply.lent_bytes;
    call->owner.ticks += continuation_run(call->job.worker->dispatch, &continuation);
    if (session->reply.lacking_bytes > 0 && call->owner.outer == NULL) {
        pressure_note_refusal("a reply");
        reply_take_back(&session->reply, written_bytes, lent_bytes);
        session->reply.lacking_bytes = 0;
        fail(call, session, NO_ROOM_ERROR);
    }
    if (reply_written_bytes(&session->reply) > written_bytes) call->has_replied = true;
}

static void time_out(struct call *call, struct session *session) {
    const char *error = call->caller.timeout_error;
    if (error == NULL) error = "ERR The command has timed out";
    call->job.worker->timeouts++;
    if (call->stage != CALL_ASKING) return fail(call, session, error);
    round_time_out(call->round, error);
    fail(call, session, round_error(call->round));
}

/* A removed node hears of no failover or move, so asking the same node again would not help. */
static bool redirects(const struct call *call, struct session *session) {
    const struct fanout *fanout = call->job.worker->fanout;
    unsigned slot = round_unserved_slot(call->round);
    return slot < SLOT_COUNT && !call->has_replied &&
           fanout->host->redirect(fanout, session, (uint16_t)slot);
}

static void step(struct call *call, struct session *session) {
    if (is_late(call)) return time_out(call, session);
    if (call->stage == CALL_ASKING) {
        enum round_state state = round_advance(call->round);
        if (state == ROUND_FAILED) fail(call, session, round_error(call->round));
        if (state == ROUND_WAITING && redirects(call, session)) call->stage = CALL_ENDED;
        if (state != ROUND_COMPLETE) return;
        call->public.parts = round_parts(call->round, &call->public.part_count);
        call->stage = CALL_MERGING;
    }
    if (!call->job.is_away) merge(call, session);
}

/* -- between other clients' commands -- */

/* A buffer that grows to hundreds of megabytes would be copied, while all other clients wait. */
static bool awaits_reader(struct call *call, const struct session *client) {
    uint64_t now_ms = clock_monotonic_ms();
    if (!call->has_replied || client->out->len < FANOUT_AHEAD_BYTES) {
        call->drained_ms = now_ms;
        return false;
    }
    call->job.due_ms = now_ms + FANOUT_POLL_MS;
    return now_ms < call->drained_ms + READER_PATIENCE_MS;
}

static void step_for_client(struct call *call) {
    struct session *client = session_host_find(host_of(call), call->owner.session_id);
    if (client == NULL || client->close_now) {
        call->stage = CALL_ENDED;
        return;
    }
    if (awaits_reader(call, client)) return;
    // CLIENT REPLY SKIP has ended with the handler.
    bool is_muted = client->reply.is_muted;
    client->reply.is_muted = call->is_muted;
    session_begin_reply(client);
    client->reply_from = reply_written_bytes(&client->reply);
    uint32_t error_count = client->reply.error_count;
    step(call, client);
    if (client->reply.error_count != error_count)
        access_note_failure(call->job.worker->fanout->modules->dispatcher, client, &call->command,
                            NULL);
    client->reply.is_muted = is_muted;
    bool has_ended = call->stage == CALL_ENDED;
    uint64_t ticks =
        call->caller.counts_elapsed_time ? clock_ticks() - call->began_ticks : call->owner.ticks;
    if (has_ended) continuation_account(call->job.worker->dispatch, client, &call->command, ticks);
    if (has_ended || !call->has_replied) session_answered(client);
    if (has_ended) session_host_unblock(host_of(call), client);
    if (client->out->len > 0 || client->reply.is_cut) session_host_pushed(host_of(call), client);
}

static void step_without_client(struct call *call) {
    struct buffer nothing = {0};
    struct session session;
    session_init(&session, 0, &nothing);
    session_trust(&session);
    session.kind = SESSION_INTERNAL;
    session.db = call->owner.request.db;
    session.reply.is_muted = true;
    step(call, &session);
    session_deinit(&session);
}

static bool run(struct job *job) {
    struct call *call = (struct call *)job;
    if (call->stage == CALL_ENDED) return job->is_away;
    if (call->owner.session_id != 0) {
        step_for_client(call);
    } else {
        step_without_client(call);
    }
    if (call->stage == CALL_ENDED) return job->is_away;
    job->due_ms = min_u64(job->due_ms, clock_monotonic_ms() + CLIENT_CHECK_MS);
    if (!call->has_replied) job->due_ms = min_u64(job->due_ms, call->owner.deadline_ms);
    return true;
}

/* -- life -- */

static void destroy(struct job *job) {
    struct call *call = (struct call *)job;
    if (call->public.state != NULL) call->caller.release(call->public.state);
    round_destroy(call->round);
    mem_free((void *)call->command.argv);
    buffer_deinit(&call->arguments);
    buffer_deinit(&call->user);
    buffer_deinit(&call->readable);
    ledger_free(LEDGER_CLIENTS, call);
}

static struct call *call_create(struct fanout_worker *worker, uint32_t db,
                                const struct fanout_caller *caller) {
    struct call *call = ledger_alloc_zero(LEDGER_CLIENTS, sizeof(*call));
    bool has_timeout = caller->timeout_ms > 0 && caller->timeout_ms <= UINT32_MAX;
    call->job = (struct job){.worker = worker, .run = run, .destroy = destroy};
    call->caller = *caller;
    call->began_ticks = clock_ticks();
    call->public.state = caller->state;
    call->stage = CALL_MERGING;
    call->owner.job = &call->job;
    call->owner.deadline_ms =
        has_timeout ? clock_monotonic_ms() + caller->timeout_ms : FANOUT_NEVER;
    call->owner.request.db = db;
    return call;
}

static void copy_client(struct call *call, const struct command_context *context) {
    struct task_request *request = &call->owner.request;
    ledger_charge_buffer(LEDGER_CLIENTS, &call->arguments);
    for (uint32_t i = 0; i < context->argc; i++)
        string_list_append(&call->arguments, context->argv[i]);
    request->command = buffer_view(&call->arguments);
    call->command.entry = context->request->entry;
    call->command.argv = string_list_split(request->command, &call->command.argc);
    call->job.worker->fanout->host->describe_user(context, request, &call->readable);
    buffer_append_bytes(&call->user, request->user);
    request->user = buffer_view(&call->user);
    request->readable = buffer_view(&call->readable);
    request->resp = context->reply->resp;
    request->durability = context->session->durability;
    call->is_muted = context->reply->is_muted;
}

/* False: the handler has been given an error. */
static bool may_begin(struct command_context *context) {
    enum { COPIES = 3 }; // For the call, this node's task, and the request to another node.
    if (context->in_transaction ||
        (context->session->id != 0 && context->session->kind == SESSION_NORMAL))
        return command_room_require(context, COPIES * (context_arguments_len(context) +
                                                       context->argc * sizeof(struct bytes)));
    reply_error(context->reply, "ERR Only a client can send this command");
    return false;
}

void fanout_begin(struct command_context *context, const struct fanout_caller *caller,
                  const struct fanout_round *round) {
    struct session *session = context->session;
    ASSERT(!context_is_offloaded(context));
    struct call *call = call_create(fanout_worker_of(context), session->db, caller);
    if (!may_begin(context)) return destroy(&call->job);
    copy_client(call, context);
    if (round != NULL) {
        call->round = round_create(&call->owner, round);
        call->stage = CALL_ASKING;
    }
    if (context->in_transaction) {
        call->owner.outer = context;
        while (call->stage != CALL_ENDED)
            step(call, session);
        return destroy(&call->job);
    }
    call->owner.session_id = session->id;
    call->owner.share = session->usage.share;
    session->block = SESSION_BLOCKED_FANOUT;
    job_start(&call->job);
}

void fanout_begin_internal(struct fanout *fanout, uint32_t db, const struct fanout_caller *caller) {
    struct call *call = call_create(&fanout->workers[0], db, caller);
    string_list_append(&call->readable, BYTES_LITERAL("*"));
    call->owner.request.readable = buffer_view(&call->readable);
    call->owner.request.resp = 2;
    job_post(&call->job);
}
