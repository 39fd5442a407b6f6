/* Compares a copy with the keys that it would replace, by measuring those as the follower sends them. */
#include "server/base/minmax.h"
#include "server/base/number.h"
#include "server/dispatch/execution/command_room.h"
#include "server/rdb/rdb_writer.h"
#include "server/standby/standby_internal.h"

enum { PAYLOAD_FRAME_BYTES = 11 }; /* The type, the version and the checksum of a DUMP. */

struct measurement {
    const struct databases *databases;
    struct rdb_writer writer;
    uint64_t copy_bytes;
    uint64_t max_bytes; /* No further key is measured beyond it. */
    uint64_t bytes;
    uint64_t key_count;
};

static enum status discard(void *context, struct bytes bytes) {
    (void)context; // Only the writer's offset counts.
    (void)bytes;
    return STATUS_OK;
}

static uint64_t count_digits(uint64_t number) {
    char digits[NUMBER_TEXT_MAX];
    return number_format_u64(number, digits);
}

static uint64_t bulk_bytes(uint64_t len) {
    return count_digits(len) + len + sizeof("$\r\n\r\n") - 1;
}

/* Measures the value, but stops early once the value alone is longer than the copy. */
static uint64_t measure_value(struct measurement *measurement, const struct record *record) {
    const struct data_type *type = databases_type(measurement->databases, record);
    struct rdb_writer *writer = &measurement->writer;
    uint64_t begin = rdb_writer_offset(writer);
    struct save_walk walk = {0};
    if (type->save_step == NULL) type->save(record, writer);
    for (bool is_whole = type->save_step == NULL;
         !is_whole && rdb_writer_offset(writer) - begin <= measurement->copy_bytes;)
        is_whole = type->save_step(record, &walk, writer, COMMAND_ROOM_STEP);
    return rdb_writer_offset(writer) - begin;
}

static void measure_key(void *arg, struct record *record) {
    struct measurement *measurement = arg;
    if (measurement->bytes > measurement->max_bytes) return;
    measurement->key_count++;
    measurement->bytes += sizeof("*5\r\n$7\r\nRESTORE\r\n$6\r\nABSTTL\r\n") - 1 +
                          bulk_bytes(record_key(record).len) +
                          bulk_bytes(count_digits((uint64_t)record_deadline_ms(record))) +
                          bulk_bytes(measure_value(measurement, record) + PAYLOAD_FRAME_BYTES);
}

static void measure_slot(struct measurement *measurement, struct databases *databases,
                         uint16_t slot) {
    DATABASES_EACH (databases, db) {
        struct keyspace *keyspace = databases_keyspace_if_any(databases, db, slot);
        if (keyspace_slot_count(keyspace, slot) > 0)
            table_walk(keyspace_table(keyspace, slot), 0, 0, keyspace_hasher(keyspace), measure_key,
                       measurement);
    }
}

bool standby_admit_copy(struct command_context *context, const struct slot_set *slots,
                        uint64_t copy_bytes) {
    if (standby_may_grow()) return true;
    struct measurement old = {
        .databases = context->databases,
        .copy_bytes = copy_bytes,
        .max_bytes = min_u64(copy_bytes, stage_step_bytes(context_modules(context))),
    };
    rdb_writer_init(&old.writer,
                    &(struct rdb_writer_options){.sink = {discard, NULL}, .is_compressing = true});
    SLOT_SET_FOR_EACH (slot, slots)
        measure_slot(&old, context->databases, (uint16_t)slot);
    rdb_writer_deinit(&old.writer);
    uint64_t unmeasured_count = standby_count_keys(context, slots) - old.key_count;
    uint64_t old_bytes = old.bytes + old.bytes / max_u64(old.key_count, 1) * unmeasured_count;
    return copy_bytes < old_bytes || standby_admit_growth(context);
}
