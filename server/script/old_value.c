#include "server/script/old_value.h"

#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/command_room.h"
#include "server/image/image.h"
#include "server/rdb/rdb_reader.h"

enum { COPY_BYTES_MAX = 4096, STASH_BYTES_MIN = 1 << 20 };

/* The newest dialect holds every value. */
static const enum rdb_dialect dialect = (enum rdb_dialect)(RDB_DIALECT_COUNT - 1);

/* The stash moves to its file once it has taken about half of the process's headroom. */
static void limit_stash(void *arg) {
    struct old_values *all = arg;
    size_t bytes = stash_state(all->store->stash).memory_bytes;
    if (bytes < all->checked_bytes + STASH_BYTES_MIN) return;
    all->checked_bytes = bytes;
    size_t wanted = bytes + 4 * (size_t)STASH_BYTES_MIN;
    if (!pressure_fits(PRESSURE_WORK, wanted)) stash_set_limit(all->store->stash, STASH_BYTES_MIN);
}

static struct image_store *store_of(struct old_values *all) {
    if (all->store != NULL) return all->store;
    all->store = ledger_alloc(LEDGER_SCRIPTS, sizeof(*all->store));
    image_store_init(all->store, &(struct image_store_options){
                                     .account = LEDGER_SCRIPTS,
                                     .dialect = dialect,
                                     .grown = limit_stash,
                                     .arg = all,
                                 });
    return all->store;
}

/* `before` is the thread's share of the data account before the record was made. */
static void charge(struct old_value *value, struct old_values *all, int64_t before) {
    int64_t taken = ledger_thread_bytes(LEDGER_DATA) - before;
    value->copied_bytes = taken > 0 ? (size_t)taken : 0;
    all->copied_bytes += value->copied_bytes;
    ledger_move(LEDGER_DATA, LEDGER_SCRIPTS, value->copied_bytes);
}

void old_value_init(struct old_value *value, struct old_values *all,
                    const struct command_context *context, uint16_t slot,
                    const struct record *record) {
    const struct data_type *type = databases_type(context->databases, record);
    *value = (struct old_value){
        .type = type, .deadline_ms = record_deadline_ms(record), .access = record_access(record)};
    if (data_type_save_effort(type, record) > COPY_BYTES_MAX) {
        value->rdb_type = (uint8_t)rdb_dialect_type(dialect, (enum rdb_type)type->rdb_type(record));
        value->image = image_create(store_of(all), context->keyspace, slot, record);
        return;
    }
    int64_t before = ledger_thread_bytes(LEDGER_DATA);
    value->record = type->copy(record, record_key(record));
    charge(value, all, before);
}

static void drop_image(struct old_value *value) {
    image_close(value->image);
    image_destroy(value->image);
    value->image = NULL;
}

static void add_string_length(struct old_value *value, struct image_store *store) {
    struct rdb_writer writer;
    rdb_writer_init(&writer, &(struct rdb_writer_options){0});
    rdb_write_length(&writer, image_string_len(value->image));
    struct stash_range piece =
        image_store_append(store, &store->step_tail, buffer_view(&writer.buffer));
    buffer_append(&value->pieces, &piece, sizeof(piece));
    rdb_writer_deinit(&writer);
}

void old_value_encode(struct old_value *value, struct old_values *all) {
    if (value->image == NULL) return;
    ledger_charge_buffer(LEDGER_SCRIPTS, &value->pieces);
    if (image_string_len(value->image) > 0) add_string_length(value, all->store);
    for (bool is_done = false; !is_done;) {
        is_done = image_step(value->image);
        for (struct stash_range piece; image_take_piece(all->store, &piece);)
            buffer_append(&value->pieces, &piece, sizeof(piece));
        image_store_await_spill(all->store);
        if (stash_state(all->store->stash).error != 0) command_room_keep_ahead(0);
    }
    drop_image(value);
}

struct piece_source {
    struct stash *stash;
    struct stash_range *next;
    size_t count;
    struct buffer bytes;
};

static enum status read_pieces(void *arg, uint8_t *out, size_t cap, size_t *out_len) {
    struct piece_source *source = arg;
    *out_len = 0;
    if (source->count == 0) return STATUS_OK;
    buffer_clear(&source->bytes);
    if (!stash_read(source->stash, source->next, cap, &source->bytes)) return STATUS_IO_ERROR;
    bytes_put(out, buffer_view(&source->bytes));
    *out_len = source->bytes.len;
    if (source->next->len == 0) {
        source->next++;
        source->count--;
    }
    return STATUS_OK;
}

static void load(struct old_value *value, struct old_values *all,
                 const struct command_context *context, struct bytes key) {
    const struct data_type_load_context options = {.options = context->types,
                                                   .hash_seed = databases_seed(context->databases)};
    struct piece_source source = {.stash = all->store->stash,
                                  .next = (struct stash_range *)value->pieces.data,
                                  .count = value->pieces.len / sizeof(struct stash_range),
                                  .bytes.account = LEDGER_SCRIPTS};
    struct rdb_reader reader;
    rdb_reader_init(&reader, (struct rdb_source){read_pieces, &source});
    enum status status = value->type->load(value->rdb_type, &reader, key, &options, &value->record);
    // If the disk has lost the value, the server must not go on without it. Its replicas still have it.
    ASSERT(status == STATUS_OK);
    rdb_reader_deinit(&reader);
    buffer_deinit(&source.bytes);
    buffer_deinit(&value->pieces);
}

static struct record *detach_record(struct old_value *value) {
    struct record *record = value->record;
    ledger_move(LEDGER_SCRIPTS, LEDGER_DATA, value->copied_bytes);
    value->record = NULL;
    value->copied_bytes = 0;
    return record;
}

struct record *old_value_detach(struct old_value *value, struct old_values *all,
                                const struct command_context *context, struct bytes key) {
    ASSERT(value->image == NULL);
    if (value->pieces.len > 0) load(value, all, context, key);
    struct record *record = detach_record(value);
    if (record == NULL) return NULL;
    if (value->deadline_ms != 0) record = record_with_deadline(record, true, value->deadline_ms);
    record_set_access(record, value->access);
    return record;
}

void old_value_deinit(struct old_value *value, struct databases *databases) {
    if (value->image != NULL) drop_image(value);
    struct record *record = detach_record(value);
    if (record != NULL) keyspace_destroy_record(databases, record, false);
}

size_t old_values_memory_used(const struct old_values *all) {
    if (all->store == NULL) return all->copied_bytes;
    return all->copied_bytes + all->store->orphan_bytes +
           stash_state(all->store->stash).memory_bytes;
}

void old_values_deinit(struct old_values *all) {
    if (all->store != NULL) image_store_deinit(all->store);
    ledger_free(LEDGER_SCRIPTS, all->store);
}
