#include "server/dispatch/execution/consume.h"

#include <sys/mman.h>
#include <unistd.h>

#include "server/base/ledger.h"
#include "server/base/pressure/pressure.h"
#include "server/command/value_bytes.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/worker_internal.h"
#include "server/structs/blob.h"

enum { FIRST_VALUE = 2, STEP_BYTES = 256 << 10 };

static bool is_name(const struct command_request *request, uint32_t index) {
    const struct command *row = request->entry->row;
    if (row->group == GROUP_HASH) return (request->argc - index) % 2 == 0;
    return row->group == GROUP_STRING &&
           index % 2 == (uint32_t)(row->keys[0].index + row->keys[0].first_index) % 2;
}

static size_t kept_len(const struct dispatch_worker *worker, uint32_t index) {
    const struct remarkable *logged = &worker->dispatcher->remarkable;
    const struct command_request *request = worker->consumed.request;
    size_t len = request->argv[index].len;
    if (index < FIRST_VALUE || is_name(request, index)) return len;
    return index < logged->argument_count ? min_u64(len, logged->argument_bytes) : 0;
}

size_t consume_begin(struct dispatch_worker *worker, const struct command_request *request) {
    const struct command *row = request->entry->row;
    worker->consumed = (struct consumed_request){.request = request, .next = FIRST_VALUE};
    // These leaves can have any size, so the allocator may round each up by a quarter.
    bool is_loose =
        row->group == GROUP_LIST && worker->dispatcher->types->list_max_listpack_size >= 0;
    size_t stored = 0;
    size_t freed = 0;
    size_t peak = 0;
    for (uint32_t i = 0; i < request->argc; i++) {
        size_t len = request->argv[i].len;
        stored += is_loose
                      ? len + len / 4
                      : command_record_bytes(row) + command_stored_bytes(row, request->argv, i);
        peak = max_u64(peak, stored - freed);
        freed += len - kept_len(worker, i);
    }
    size_t effects = command_room_effect_bytes(worker->dispatcher->modules, request->wire.len);
    // The first copy of the effect is made before the request is consumed.
    return effects == 0 ? peak : max_u64(stored + request->wire.len, stored - freed + effects);
}

void consume_end(struct dispatch_worker *worker) {
    worker->consumed.request = NULL;
}

/* The arguments, their vector and the keys belong to this thread. They are const only for handlers. */
static void move_to_front(const struct command_context *context, struct consumed_request *state) {
    struct bytes *argument = (struct bytes *)&context->argv[state->next];
    size_t len = kept_len(context->worker, state->next);
    memmove(state->kept_end, argument->data, len);
    if (state->next_key < context->key_count &&
        context->keys[state->next_key].name.data == argument->data)
        ((struct key *)context->keys)[state->next_key++].name.data = state->kept_end;
    argument->data = state->kept_end;
    state->kept_end += len;
}

/* Gives the whole pages of the range back to the kernel, and returns where they end. */
static uint8_t *drop_pages(uint8_t *begin, uint8_t *end) {
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    begin += -(uintptr_t)begin % page;
    end -= (uintptr_t)end % page;
    (void)madvise(begin, (size_t)(end - begin), MADV_DONTNEED); // Or the pages stay.
    return end;
}

NOINLINE void consume_values_slowly(const struct command_context *context, uint32_t end) {
    struct consumed_request *state = &context->worker->consumed;
    if (LIKELY(state->request == NULL) || state->request->argv != context->argv) return;
    if (context->session->input->adopter != NULL) return; // A value lives in the buffer.
    if (state->kept_end == NULL) {
        context->session->input->block = NULL; // Or a later value would stop the consumption.
        state->kept_end = state->dropped_end = (uint8_t *)context->argv[FIRST_VALUE].data;
        state->next_key = context->keys[0].name.data < state->kept_end;
    }
    for (; state->next < end; state->next++) {
        struct bytes argument = context->argv[state->next];
        uint8_t *used_end = (uint8_t *)argument.data + argument.len;
        move_to_front(context, state);
        uint8_t *from = state->dropped_end > state->kept_end ? state->dropped_end : state->kept_end;
        if (used_end - from < STEP_BYTES) continue;
        state->dropped_end = drop_pages(from, used_end);
        size_t more =
            sub_or_zero((size_t)(state->dropped_end - state->kept_end), state->dropped_bytes);
        state->dropped_bytes += more;
        context->session->input->dropped_bytes += more;
        pressure_add(GAUGE_CONSUMED_BYTES, (int64_t)more);
        ledger_discount(LEDGER_CLIENTS, (int64_t)more);
    }
}
