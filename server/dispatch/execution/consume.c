#include "server/dispatch/execution/consume.h"

#include <sys/mman.h>
#include <unistd.h>

#include "server/base/ledger.h"
#include "server/base/mem_copy.h"
#include "server/base/pressure/pressure.h"
#include "server/command/value_bytes.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/worker_internal.h"
#include "server/structs/blob.h"

enum { FIRST_VALUE = 2, STEP_BYTES = MEM_COPY_LONG_BYTES };

/* -- giving pages back -- */

static const uint8_t *page_of(const uint8_t *at) {
    return at - (uintptr_t)at % (size_t)getpagesize();
}

/* Gives the whole pages of the range back, and returns their size. */
static size_t drop_pages(const uint8_t *begin, const uint8_t *end) {
    begin = page_of(begin + getpagesize() - 1);
    size_t len = sub_or_zero((uintptr_t)page_of(end), (uintptr_t)begin);
    if (len > 0) (void)madvise((void *)(uintptr_t)begin, len, MADV_DONTNEED); // Or the pages stay.
    return len;
}

static void discount(const struct consumed_request *state, size_t bytes) {
    state->input->dropped_bytes += bytes;
    pressure_add(GAUGE_CONSUMED_BYTES, (int64_t)bytes);
    ledger_discount(LEDGER_CLIENTS, (int64_t)bytes);
}

/* The part of an argument that the command logs may show. */
static size_t head_len(const struct dispatch_worker *worker, struct bytes argument) {
    return min_u64(argument.len, worker->dispatcher->remarkable.argument_bytes);
}

static void drop_until(struct dispatch_worker *worker, const uint8_t *end) {
    struct consumed_request *state = &worker->consumed;
    const struct bytes *argv = state->request->argv;
    size_t logged = min_u64(state->request->argc, worker->dispatcher->remarkable.argument_count);
    size_t bytes = 0;
    for (; state->next < logged && argv[state->next].data < end; state->next++) {
        struct bytes argument = argv[state->next];
        if (argument.data < state->from) continue;
        bytes += drop_pages(state->from, argument.data);
        state->from = argument.data + head_len(worker, argument);
    }
    bytes += drop_pages(state->from, end);
    if (page_of(end) > state->from) state->from = page_of(end);
    discount(state, sub_or_zero(bytes, state->moved_bytes));
    state->moved_bytes = 0;
}

static void move_argument(void *arg, uint8_t *to, struct bytes from) {
    struct dispatch_worker *worker = arg;
    struct consumed_request *state = &worker->consumed;
    bool is_consumed = (uintptr_t)from.data - (uintptr_t)state->storing.data < state->storing.len;
    size_t at = is_consumed ? head_len(worker, from) : from.len;
    // The ledger already counts the whole copy.
    discount(state, from.len - at);
    state->moved_bytes += from.len - at;
    memcpy(to, from.data, at);
    for (size_t len; at < from.len; at += len) {
        len = min_u64(STEP_BYTES - (uintptr_t)(from.data + at) % STEP_BYTES, from.len - at);
        memcpy(to + at, from.data + at, len);
        drop_pages(from.data + at, from.data + at + len);
    }
}

/* Effects and the events of fields are made after all arguments are stored. */
static bool consumes_while_running(const struct dispatch_worker *worker, const struct command *row,
                                   bool is_journaled) {
    const uint32_t *events = worker->dispatcher->hooks.notify_events;
    bool names_fields = row->group == GROUP_HASH && events != NULL &&
                        (*events & EVENT_SUBKEYS) != 0 && (*events & EVENT_HASH) != 0;
    return (row->flags & COMMAND_CONSUMES_VALUES) != 0 && !names_fields &&
           (row->class == COMMAND_CLASS_SCRIPT || !is_journaled);
}

static bool is_consumable(const struct command_context *context) {
    const struct command_request *request = context->worker->consumed.request;
    return request != NULL && request->argv == context->request->argv;
}

NOINLINE void consume_arguments_slowly(const struct command_context *context, const uint8_t *needed,
                                       const struct bytes *first, uint32_t count) {
    struct consumed_request *state = &context->worker->consumed;
    if (LIKELY(!is_consumable(context))) return;
    if (state->from == NULL) {
        if (!consumes_while_running(context->worker, context->command, context->is_journaled))
            return;
        state->from = first->data;
        mem_copy_divert(move_argument, context->worker);
    }
    if (needed - state->from >= STEP_BYTES) drop_until(context->worker, needed);
    const struct bytes *last = first + count - 1;
    state->storing = bytes_of(first->data, (size_t)(last->data - first->data) + last->len);
}

NOINLINE void consume_rest(const struct command_context *context) {
    struct consumed_request *state = &context->worker->consumed;
    if (!is_consumable(context)) return;
    state->storing.len = 0;
    if (state->from == NULL) state->from = context->argv[1].data + context->argv[1].len;
    drop_until(context->worker, state->request->wire.data + state->request->wire.len);
}

/* -- what the run needs -- */

bool consume_copies_each(const struct command *row) {
    return (row->flags & COMMAND_CONSUMES_VALUES) != 0 &&
           (row->class == COMMAND_CLASS_SCRIPT || (row->flags & COMMAND_MODULE) != 0);
}

size_t consume_expected_bytes(const struct command_context *context) {
    return is_consumable(context) &&
                   consumes_while_running(context->worker, context->command, context->is_journaled)
               ? context->request->wire.len
               : 0;
}

/* A key is still needed for its events. */
static bool is_moved(const struct command *row, uint32_t index) {
    if (consume_copies_each(row)) return false;
    return row->group != GROUP_STRING ||
           index % 2 != (uint32_t)(row->keys[0].index + row->keys[0].first_index) % 2;
}

size_t consume_begin(struct dispatch_worker *worker, const struct session *session,
                     const struct command_request *request, size_t copied_bytes) {
    const struct command *row = request->entry->row;
    size_t effects = command_room_effect_bytes(worker->dispatcher->modules, request->wire.len);
    bool is_gradual = consumes_while_running(worker, row, effects > 0);
    bool has_effect =
        effects > 0 && (row->flags & (COMMAND_DENY_OOM | COMMAND_BLOCKING)) == COMMAND_DENY_OOM;
    // An inline request's arguments lie outside it, and the debugger can restart a script.
    if (!(is_gradual || has_effect) || request->argc <= FIRST_VALUE ||
        request->wire.data[0] != '*' || session->debugging != SESSION_DEBUGS_NOTHING)
        return copied_bytes;
    worker->consumed = (struct consumed_request){.request = request, .input = session->input};
    session->input->block = NULL; // No value may stay in these pages.
    // These leaves can have any size, so the allocator may round each up by a quarter.
    bool is_loose =
        row->group == GROUP_LIST && worker->dispatcher->types->list_max_listpack_size >= 0;
    size_t stored = 0;
    size_t freed = 0;
    size_t twice = min_u64(request->wire.len, 2 * (size_t)STEP_BYTES);
    size_t block = row->group == GROUP_STREAM ? request->wire.len : 0;
    for (uint32_t i = 0; i < request->argc; i++) {
        size_t len = request->argv[i].len;
        stored += is_loose
                      ? len + len / 4
                      : command_record_bytes(row) + command_stored_bytes(row, request->argv, i);
        block = max_u64(block, len);
        // A stream stores all names before the first value.
        if (i < FIRST_VALUE || (row->group == GROUP_STREAM && (request->argc - i) % 2 == 0))
            continue;
        if (!is_moved(row, i)) twice = max_u64(twice, len);
        bool is_logged = i < worker->dispatcher->remarkable.argument_count;
        size_t kept = head_len(worker, request->argv[i]) + 2 * (size_t)getpagesize();
        freed += is_logged ? sub_or_zero(len, kept) : len;
    }
    if (!is_gradual) return max_u64(stored + request->wire.len, stored - freed + effects);
    // As data, a long block will count with its whole size class.
    return min_u64(stored, stored - freed + max_u64(twice, mem_good_size(block + 1) - block));
}

void consume_end(struct dispatch_worker *worker) {
    if (worker->consumed.request == NULL) return;
    worker->consumed = (struct consumed_request){0};
    mem_copy_divert(NULL, NULL);
}
