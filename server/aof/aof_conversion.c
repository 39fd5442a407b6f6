/* Converts a base from RDB to commands. The pass writes RDB into a buffer; a second thread reads it
 * from there and writes commands to the file. The pass waits only when the buffer is full, as with
 * any sink.
 */
#include "server/aof/aof_internal.h"
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/base/pressure/pressure.h"
#include "server/index/schema/definitions_commands.h"
#include "server/index/schema/definitions_rdb.h"
#include "server/rdb/rdb_commands.h"
#include "server/resp/request.h"

enum { BETWEEN_BYTES_MAX = 4 << 20, UNASKED_BYTES = 2 << 20 };

struct aof_conversion {
    struct rdb_sink sink;
    bool has_stamp;

    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct buffer between; /* Written by the pass, not yet read. */
    bool has_ended;
    bool has_failed;
    enum status end_status;

    struct buffer taken; /* Owned by the reading thread. */
    size_t taken_used;
};

struct aof_conversion *aof_conversion_create(struct rdb_sink sink, bool has_stamp) {
    struct aof_conversion *conversion = mem_alloc_zero(sizeof(*conversion));
    ledger_charge_buffer(LEDGER_AOF, &conversion->between);
    ledger_charge_buffer(LEDGER_AOF, &conversion->taken);
    conversion->sink = sink;
    conversion->has_stamp = has_stamp;
    mutex_init(&conversion->lock, LOCK_LEAF);
    pthread_cond_init(&conversion->changed, NULL);
    return conversion;
}

void aof_conversion_destroy(struct aof_conversion *conversion) {
    if (conversion == NULL) return;
    buffer_deinit(&conversion->between);
    buffer_deinit(&conversion->taken);
    pthread_cond_destroy(&conversion->changed);
    pthread_mutex_destroy(&conversion->lock);
    mem_free(conversion);
}

/* -- the pass's side -- */

enum status aof_conversion_push(struct aof_conversion *conversion, struct bytes bytes) {
    pthread_mutex_lock(&conversion->lock);
    while (conversion->between.len >= pressure_cap_queue(SHARE_AOF_UNWRITTEN, BETWEEN_BYTES_MAX) &&
           !conversion->has_failed)
        pthread_cond_wait(&conversion->changed, &conversion->lock);
    bool has_failed = conversion->has_failed;
    if (!has_failed) buffer_append_bytes(&conversion->between, bytes);
    pthread_cond_signal(&conversion->changed);
    pthread_mutex_unlock(&conversion->lock);
    return has_failed ? STATUS_CLOSED : STATUS_OK;
}

void aof_conversion_end(struct aof_conversion *conversion, enum status status) {
    pthread_mutex_lock(&conversion->lock);
    conversion->has_ended = true;
    conversion->end_status = status;
    pthread_cond_signal(&conversion->changed);
    pthread_mutex_unlock(&conversion->lock);
}

/* -- the reading side -- */

static enum status take(struct aof_conversion *conversion) {
    pthread_mutex_lock(&conversion->lock);
    while (conversion->between.len == 0 && !conversion->has_ended)
        pthread_cond_wait(&conversion->changed, &conversion->lock);
    struct buffer empty = conversion->taken;
    conversion->taken = conversion->between;
    conversion->between = empty;
    conversion->taken_used = 0;
    buffer_clear(&conversion->between);
    enum status status = conversion->has_ended ? conversion->end_status : STATUS_OK;
    pthread_cond_signal(&conversion->changed);
    pthread_mutex_unlock(&conversion->lock);
    return status;
}

static enum status fill(void *context, uint8_t *out, size_t cap, size_t *out_len) {
    struct aof_conversion *conversion = context;
    if (conversion->taken_used == conversion->taken.len) {
        enum status status = take(conversion);
        if (status != STATUS_OK) return status;
    }
    size_t len = conversion->taken.len - conversion->taken_used;
    if (len > cap) len = cap;
    if (len > 0) memcpy(out, conversion->taken.data + conversion->taken_used, len);
    conversion->taken_used += len;
    *out_len = len;
    return STATUS_OK;
}

static enum status write_stamp(const struct aof_conversion *conversion) {
    struct buffer line = {0};
    if (!conversion->has_stamp) return STATUS_OK;
    buffer_append_format(&line, "#TS:%llu\r\n", (unsigned long long)(clock_wall_ms() / 1000));
    enum status status = conversion->sink.write(conversion->sink.context, buffer_view(&line));
    buffer_deinit(&line);
    return status;
}

/* A long element is copied once more after it is read, and requests have the first claim to that memory. */
static bool has_memory(size_t bytes) {
    int64_t held = ledger_thread_bytes(LEDGER_AOF);
    uint64_t wanted = held > (int64_t)(2 * bytes) ? (uint64_t)held : 2 * bytes;
    return wanted < UNASKED_BYTES || pressure_fits(PRESSURE_RETAIN, wanted);
}

static void append_command(void *out, uint32_t db, const struct bytes *argv, uint32_t argc) {
    char digits[NUMBER_TEXT_MAX];
    const struct bytes select[] = {BYTES_LITERAL("SELECT"),
                                   bytes_of(digits, number_format_u64(db, digits))};
    request_append(out, select, ARRAY_COUNT(select));
    request_append(out, argv, argc);
}

/* `written` has the search indexes of the earlier items. */
static void convert_indexes(void *written, struct rdb_file *file, const struct rdb_item *item,
                            struct buffer *out) {
    struct definitions next = definitions_copy(written);
    struct definitions_sink sink = {.write = append_command, .arg = out};
    struct buffer refusals = {0}; // This server has written the file, so there are none.
    definitions_load(&next, file, item, &refusals);
    DEFINITIONS_EACH (definition, &next)
        sink.is_for_cluster |= definition->version != 0;
    definitions_write_commands(written, &next, &sink);
    definitions_merge(written, &next);
    definitions_deinit(&next);
    buffer_deinit(&refusals);
}

enum status aof_conversion_run(struct aof_conversion *conversion) {
    enum ledger_account previous = ledger_enter(LEDGER_AOF);
    struct rdb_reader reader;
    rdb_reader_init(&reader, (struct rdb_source){fill, conversion});
    if (pressure_is_limited()) reader.has_memory = has_memory;
    enum status status = write_stamp(conversion);
    struct definitions indexes = {0};
    if (status == STATUS_OK)
        status = rdb_write_as_commands_with(&reader, conversion->sink,
                                            (struct rdb_converter){convert_indexes, &indexes});
    definitions_deinit(&indexes);
    // The sink has logged its own failures, and an aborted pass needs no line.
    if (status != STATUS_OK && reader.error.status == status && status != STATUS_CLOSED)
        log_warning("Can't write the data set as commands: %s", reader.error.reason);
    rdb_reader_deinit(&reader);
    ledger_leave(previous);
    if (status == STATUS_OK) return status;
    pthread_mutex_lock(&conversion->lock);
    conversion->has_failed = true;
    pthread_cond_signal(&conversion->changed);
    pthread_mutex_unlock(&conversion->lock);
    return status == STATUS_NO_MEMORY ? STATUS_TOO_BIG : status;
}
