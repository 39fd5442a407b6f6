#include "server/script/old_value.h"

#include "server/image/image.h"
#include "server/rdb/rdb_reader.h"

enum { COPY_BYTES_MAX = 4096 };

/* The newest dialect holds every value. */
static const enum rdb_dialect dialect = (enum rdb_dialect)(RDB_DIALECT_COUNT - 1);

/* The memory is checked between the script's commands instead. */
static void ignore_growth(void *arg) {
    (void)arg;
}

static struct image_store *store_of(struct old_values *all) {
    if (all->store != NULL) return all->store;
    all->store = ledger_alloc(LEDGER_SCRIPTS, sizeof(*all->store));
    image_store_init(all->store, &(struct image_store_options){
                                     .account = LEDGER_SCRIPTS,
                                     .dialect = dialect,
                                     .grown = ignore_growth,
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
    size_t bytes = data_type_save_effort(type, record);
    all->whole_bytes += record_memory_used(record) + bytes;
    if (bytes > COPY_BYTES_MAX) {
        value->rdb_type = (uint8_t)rdb_dialect_type(dialect, (enum rdb_type)type->rdb_type(record));
        value->image = image_create(store_of(all), context->keyspace, slot, record);
        return;
    }
    int64_t before = ledger_thread_bytes(LEDGER_DATA);
    value->record = type->copy(record, record_key(record));
    charge(value, all, before);
}

static bool read_image(struct image *image, struct image_store *store, struct rdb_writer *out) {
    if (image_string_len(image) > 0) rdb_write_length(out, image_string_len(image));
    uint32_t command_count = 0;
    for (bool is_done = false; !is_done;) {
        is_done = image_step(image);
        if (!image_collect(store, &out->buffer, &command_count)) return false;
    }
    return true;
}

static void drop_image(struct old_value *value) {
    image_close(value->image);
    image_destroy(value->image);
    value->image = NULL;
}

bool old_value_build(struct old_value *value, struct old_values *all,
                     const struct command_context *context) {
    if (value->image == NULL) return true;
    struct rdb_writer writer;
    rdb_writer_init(&writer, &(struct rdb_writer_options){0});
    ledger_charge_buffer(LEDGER_SCRIPTS, &writer.buffer);
    bool is_built = read_image(value->image, all->store, &writer);
    if (is_built) {
        const struct data_type_load_context load = {
            .options = context->types, .hash_seed = databases_seed(context->databases)};
        struct rdb_reader reader;
        rdb_reader_init_memory(&reader, buffer_view(&writer.buffer));
        int64_t before = ledger_thread_bytes(LEDGER_DATA);
        is_built = value->type->load(value->rdb_type, &reader, image_key(value->image), &load,
                                     &value->record) == STATUS_OK;
        rdb_reader_deinit(&reader);
        charge(value, all, before);
    }
    rdb_writer_deinit(&writer);
    drop_image(value);
    return is_built;
}

static struct record *detach_record(struct old_value *value) {
    struct record *record = value->record;
    ledger_move(LEDGER_SCRIPTS, LEDGER_DATA, value->copied_bytes);
    value->record = NULL;
    value->copied_bytes = 0;
    return record;
}

struct record *old_value_detach(struct old_value *value) {
    ASSERT(value->image == NULL);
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
