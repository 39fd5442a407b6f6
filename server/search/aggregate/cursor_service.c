/* What the holder of a cursor does for FT.CURSOR, and that of a part for its coordinator. */
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/minmax.h"
#include "server/dispatch/context.h"
#include "server/dispatch/pool.h"
#include "server/fanout/fanout.h"
#include "server/search/aggregate/cursors.h"
#include "server/search/catalog/catalog.h"
#include "server/search/query/task.h"
#include "server/search/room.h"
#include "server/search/search.h"

enum { UNASKED_BYTES = 256 << 10, PIECE_BYTES = 1 << 20 };

struct reading {
    struct fanout_task *task;
    struct cursor_request request;
    struct cursor *cursor;
    struct pool_job job;
    struct buffer error;
};

static bool may_grow(const struct buffer *rows, size_t len) {
    enum { COPIES = 3 }; // The rows, the part and the reply.
    size_t bytes = rows->len + len;
    return bytes <= max_u64(rows->cap, UNASKED_BYTES) || search_room_fits(COPIES * bytes);
}

/* This and the next function return whether the cursor has more. A lack of memory shortens the page. */
static bool read_page(struct reading *reading, struct cursor_spec *spec) {
    struct buffer rows = {0};
    size_t count = 0;
    bool is_intact = true;
    if (reading->request.is_delete) spec->rows_left = 0;
    if (reading->request.page_rows > 0) spec->page_rows = reading->request.page_rows;
    while (is_intact && cursor_has_rows(spec) && count < spec->page_rows &&
           rows.len < CURSOR_PAGE_BYTES && may_grow(&rows, run_merger_next_len(&spec->rows))) {
        is_intact = run_merger_next(&spec->rows, &rows) || cursor_fail_reading(&reading->error);
        spec->rows_left--;
        count++;
    }
    bool has_more = is_intact && cursor_has_rows(spec);
    if (has_more && count == 0) buffer_append_text(&reading->error, NO_ROOM_ERROR);
    struct buffer *part = &reading->task->part;
    value_write_count(part, spec->total);
    value_write_count(part, has_more ? reading->request.id : 0);
    value_write_count(part, count);
    buffer_append_bytes(part, buffer_view(&rows));
    buffer_deinit(&rows);
    return has_more;
}

static bool read_piece(struct reading *reading, struct cursor_spec *spec) {
    struct row_reader reader = {.offset = spec->sent_bytes, .end = row_file_len(&spec->rows.file)};
    size_t len = min_u64(reader.end - reader.offset, PIECE_BYTES);
    if (!search_room_fits(len)) {
        buffer_append_text(&reading->error, NO_ROOM_ERROR);
        return false;
    }
    bool is_intact = row_file_read(&spec->rows.file, &reader, len, &reading->task->part) ||
                     cursor_fail_reading(&reading->error);
    buffer_deinit(&reader.window);
    spec->sent_bytes = reader.offset;
    return is_intact && reader.offset < reader.end;
}

static bool read_next(void *reading, struct cursor_spec *spec) {
    return spec->is_part ? read_piece(reading, spec) : read_page(reading, spec);
}

static bool run_job(void *arg, UNUSED struct turn *turn) {
    struct reading *reading = arg;
    cursors_use(reading->task->service_state, reading->cursor, read_next, reading);
    fanout_task_wake(reading->task);
    return true;
}

/* NULL: the user has no such cursor, or has been given an error. */
static struct reading *begin(struct fanout_task *task, struct command_context *context,
                             bool is_part) {
    struct cursor_request request;
    if (!cursor_request_read(task->request, &request)) return NULL;
    const struct schema *schema =
        catalog_find(context_modules(context)->catalog, task->db, request.index_name);
    if (schema == NULL) return NULL;
    if (!request.is_delete && !search_task_may_read(task, schema)) {
        reply_error(context->reply, CATALOG_NOT_PERMITTED);
        return NULL;
    }
    // The request may have an alias of the index.
    const struct cursor_spec wanted = {
        .db = task->db, .index_name = schema->name, .user = request.user, .is_part = is_part};
    struct cursor *cursor =
        cursors_find(task->service_state, request.id, &wanted, clock_monotonic_ms());
    if (cursor == NULL) return NULL;
    struct reading *reading = ledger_alloc(LEDGER_CLIENTS, sizeof(*reading));
    *reading = (struct reading){.task = task,
                                .request = request,
                                .cursor = cursor,
                                .job = {.run = run_job, .arg = reading},
                                .error.account = LEDGER_CLIENTS};
    return reading;
}

static enum fanout_progress serve(struct fanout_task *task, struct command_context *context,
                                  bool is_part) {
    struct reading *reading = task->state;
    if (reading == NULL) {
        reading = task->state = begin(task, context, is_part);
        if (reading == NULL) return FANOUT_DONE;
        reading->job.share = context->session->usage.share;
        // A worker's other clients must not wait for the disk.
        if (cursor_is_on_disk(reading->cursor) && !context->in_transaction &&
            pool_submit(context_modules(context)->search->pool, &reading->job))
            return FANOUT_LATER;
        cursors_use(task->service_state, reading->cursor, read_next, reading);
    }
    if (reading->error.len > 0)
        reply_error_format(context->reply, "%.*s", BYTES_PRINTED(reading->error));
    return FANOUT_DONE;
}

static enum fanout_progress serve_page(struct fanout_task *task, struct command_context *context) {
    return serve(task, context, false);
}

static enum fanout_progress serve_piece(struct fanout_task *task, struct command_context *context) {
    return serve(task, context, true);
}

static void release(void *state) {
    struct reading *reading = state;
    buffer_deinit(&reading->error);
    ledger_free(LEDGER_CLIENTS, reading);
}

const struct fanout_service cursor_service = {
    .name = "search-cursor", .step = serve_page, .release = release};
const struct fanout_service cursor_part_service = {
    .name = "search-runs", .step = serve_piece, .release = release};
