/* Values that a pass writes in steps, from an image (image/image.h): huge ones, and those that would
 * make a step of the walk too long. A key counts as seen once its image exists. */
#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/rdb/rdb_lzf.h"
#include "server/snapshot/snapshot_internal.h"

enum { STRING_PIECE_BYTES = 1 << 18 }; /* A longer string is compressed in such pieces. */

struct pass_value {
    struct pass_value *next;
    unsigned number;        /* Of the database. */
    struct rdb_writer head; /* The key with its attributes. */
    struct image *image;
    bool is_closed;
};

void pass_values_add(struct snapshot_pass *pass, const struct pass_part *part, uint16_t slot,
                     const struct record *record) {
    struct pass_value *value = ledger_alloc_zero(LEDGER_SNAPSHOT, sizeof(*value));
    value->number = part->number;
    pass_output_init_writer(pass, &value->head);
    snapshot_write_key(pass->snapshotter, &value->head, record);
    value->image = image_create(&pass->store, part->keyspace, slot, record);
    pthread_mutex_lock(&pass->lock);
    *(pass->values == NULL ? &pass->values : &pass->last_value->next) = value;
    pass->last_value = value;
    pass->value_count++;
    pthread_mutex_unlock(&pass->lock);
}

static struct pass_value *take_value(struct snapshot_pass *pass) {
    pthread_mutex_lock(&pass->lock);
    struct pass_value *value = pass->values;
    if (value != NULL) {
        pass->values = value->next;
        pass->value_count--;
        pthread_cond_signal(&pass->has_taken);
    }
    pthread_mutex_unlock(&pass->lock);
    return value;
}

static struct slot_lock *lock_image(const struct snapshot_pass *pass, const struct image *image) {
    for (;;) {
        uint16_t slot = image_slot(image);
        struct slot_lock *lock = &databases_slot(pass->snapshotter->options.databases, slot)->lock;
        turn_lock_slot(lock);
        if (image_slot(image) == slot) return lock;
        slot_lock_release(lock);
    }
}

static void step_value(struct snapshot_pass *pass, struct pass_value *value) {
    pass_output_wait(pass);
    struct slot_lock *lock = lock_image(pass, value->image);
    uint64_t began_us = clock_monotonic_us();
    value->is_closed = snapshot_is_aborted(pass) || image_step(value->image);
    if (value->is_closed) image_close(value->image);
    snapshot_note_longest(&pass->snapshotter->step_us_max, clock_monotonic_us() - began_us);
    pass_release_slot(lock);
}

/* Replaces `out` by the next bytes of the value: at least `min_bytes`, unless it ends. */
static void read_value(struct snapshot_pass *pass, struct pass_value *value, size_t min_bytes,
                       struct buffer *out) {
    buffer_clear(out);
    while (!value->is_closed && out->len < min_bytes) {
        step_value(pass, value);
        uint32_t commands = 0;
        turn_end(pass->main.turn);
        if (!image_collect(&pass->store, out, &commands)) pass_output_fail_read(pass);
        turn_begin(pass->main.turn);
    }
}

/* Replaces `out`, also if the result is longer than the text. */
static void compress(struct snapshot_pass *pass, struct bytes text, struct buffer *out) {
    buffer_clear(out);
    if (text.len == 0) return;
    size_t cap = text.len + text.len / 16 + 64;
    turn_end(pass->main.turn);
    out->len = rdb_lzf_compress(text, buffer_reserve(out, cap), cap);
    turn_begin(pass->main.turn);
    ASSERT(out->len > 0);
}

/* Pieces of LZF can be joined. RDB wants their total length first, so they wait in the stash.
 * False, with nothing written, if the first piece, which is in `text`, does not shrink, or suggests
 * that all would take much of the limit. */
static bool write_compressed(struct snapshot_pass *pass, struct pass_value *value,
                             struct buffer *text) {
    struct buffer packed = {0};
    struct stash_range all = {0};
    ledger_charge_buffer(LEDGER_SNAPSHOT, &packed);
    compress(pass, buffer_view(text), &packed);
    size_t limit = pass_limit_bytes(pass);
    bool shrinks =
        packed.len < text->len &&
        (limit == 0 || image_string_len(value->image) / text->len * packed.len < limit / 4);
    while (shrinks && packed.len > 0) {
        stash_range_extend(
            &all, stash_append(pass->store.stash, &pass->string_tail, buffer_view(&packed)));
        read_value(pass, value, STRING_PIECE_BYTES, text);
        compress(pass, buffer_view(text), &packed);
    }
    buffer_deinit(&packed);
    if (!shrinks) return false;
    rdb_write_compressed_head(&pass->main.writer, all.len, image_string_len(value->image));
    pass_output_copy(pass, all);
    return true;
}

/* Writes a string, or the beginning of one that is not compressed. */
static void begin_string(struct snapshot_pass *pass, struct pass_value *value,
                         struct buffer *text) {
    struct rdb_writer *writer = &pass->main.writer;
    size_t len = image_string_len(value->image);
    read_value(pass, value, STRING_PIECE_BYTES, text);
    if (text->len == len) {
        turn_end(pass->main.turn);
        rdb_write_string(writer, buffer_view(text));
        turn_begin(pass->main.turn);
    } else if (!writer->options.is_compressing || len > INT32_MAX ||
               !write_compressed(pass, value, text)) {
        rdb_write_length(writer, len);
        rdb_write_raw(writer, buffer_view(text));
    }
}

static void write_value(struct snapshot_pass *pass, struct pass_value *value) {
    struct buffer bytes = {0};
    ledger_charge_buffer(LEDGER_SNAPSHOT, &bytes);
    rdb_write_raw(pass_output_select(&pass->main, value->number), buffer_view(&value->head.buffer));
    if (image_string_len(value->image) > 0) begin_string(pass, value, &bytes);
    while (!value->is_closed) {
        step_value(pass, value);
        for (struct stash_range range; image_take_piece(&pass->store, &range);)
            pass_output_copy(pass, range);
    }
    buffer_deinit(&bytes);
}

void pass_values_write(struct snapshot_pass *pass) {
    for (struct pass_value *value; (value = take_value(pass)) != NULL;) {
        write_value(pass, value);
        pass->main.keys_written++;
        image_destroy(value->image);
        rdb_writer_deinit(&value->head);
        ledger_free(LEDGER_SNAPSHOT, value);
    }
}
