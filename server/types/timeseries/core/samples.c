#include "server/types/timeseries/core/samples.h"

#include <math.h>
#include <stdatomic.h>

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"

enum {
    CHUNK_BYTES = 2048,   /* With its header; a size class of the allocator. */
    CHUNK_SAMPLES = 2048, /* A search reads the header of each block, however small that is. */
    TAIL_STEP = 16,
};

struct chunk {
    _Atomic uint32_t refs;
    uint32_t len;
    uint8_t blocks[];
};

struct chunk_entry {
    struct chunk *chunk;
    struct samples_part part;
};

struct chunk_list {
    _Atomic uint32_t refs;
    uint32_t count;
    uint64_t sample_count;
    size_t chunk_bytes;
    struct chunk_entry entries[];
};

/* The index of the first sample that is not before `time`. */
static uint32_t lower_bound(const struct sample *run, uint32_t count, uint64_t time) {
    if (count == 0 || run[0].time >= time) return 0;
    if (run[count - 1].time < time) return count;
    uint32_t low = 0;
    for (; count > 1; count -= count / 2)
        low += run[low + count / 2].time < time ? count / 2 : 0;
    return low + 1;
}

/* `run` has room for one more. Returns the new count. */
static uint32_t put_in_run(struct sample *run, uint32_t count, struct sample sample) {
    uint32_t at = lower_bound(run, count, sample.time);
    bool is_new = at == count || run[at].time != sample.time;
    if (is_new && at < count) memmove(run + at + 1, run + at, (count - at) * sizeof(*run));
    run[at] = sample;
    return count + is_new;
}

static uint32_t delete_in_run(struct sample *run, uint32_t count, uint64_t from, uint64_t to) {
    uint32_t first = lower_bound(run, count, from);
    uint32_t end = lower_bound(run, count, to + 1);
    if (end > first) memmove(run + first, run + end, (count - end) * sizeof(*run));
    return count - (end - first);
}

/* -- the list of chunks -- */

static uint32_t chunk_count(const struct samples *samples) {
    return samples->chunks == NULL ? 0 : samples->chunks->count;
}

static struct chunk_entry *entry_at(const struct samples *samples, uint32_t index) {
    DEBUG_ASSERT(index < chunk_count(samples));
    return &samples->chunks->entries[index];
}

static struct bytes blocks_at(const struct samples *samples, struct block_place place) {
    const struct chunk *chunk = entry_at(samples, place.chunk)->chunk;
    return bytes_of(chunk->blocks + place.offset, chunk->len - place.offset);
}

static struct chunk *chunk_create(struct bytes head, struct bytes rest) {
    struct chunk *chunk = mem_alloc(sizeof(*chunk) + head.len + rest.len);
    atomic_init(&chunk->refs, 1);
    chunk->len = (uint32_t)(head.len + rest.len);
    bytes_put(bytes_put(chunk->blocks, head), rest);
    return chunk;
}

static void chunk_unref(struct chunk *chunk) {
    if (atomic_fetch_sub(&chunk->refs, 1) == 1) mem_free(chunk);
}

static size_t list_bytes(uint32_t count) {
    return sizeof(struct chunk_list) + count * sizeof(struct chunk_entry);
}

static void list_unref(struct chunk_list *list) {
    if (list == NULL || atomic_fetch_sub(&list->refs, 1) > 1) return;
    for (uint32_t i = 0; i < list->count; i++)
        chunk_unref(list->entries[i].chunk);
    mem_free(list);
}

/* Gives the samples a list that no snapshot shares. */
static struct chunk_list *own_list(struct samples *samples) {
    struct chunk_list *old = samples->chunks;
    if (old != NULL && atomic_load(&old->refs) == 1) return old;
    struct chunk_list *list = mem_alloc_zero(list_bytes(chunk_count(samples)));
    atomic_init(&list->refs, 1);
    for (; old != NULL && list->count < old->count; list->count++) {
        const struct chunk_entry *entry = &old->entries[list->count];
        atomic_fetch_add(&entry->chunk->refs, 1);
        list->entries[list->count] = *entry;
        list->sample_count += entry->part.count;
        list->chunk_bytes += entry->part.bytes;
    }
    list_unref(old);
    return samples->chunks = list;
}

/* Replaces the chunks from `first` up to `end` by `count` others, which the list takes. */
static void splice_chunks(struct samples *samples, uint32_t first, uint32_t end,
                          const struct chunk_entry *entries, uint32_t count) {
    struct chunk_list *list = own_list(samples);
    uint32_t total = list->count - (end - first) + count;
    for (uint32_t i = first; i < end; i++) {
        list->sample_count -= list->entries[i].part.count;
        list->chunk_bytes -= list->entries[i].part.bytes;
        chunk_unref(list->entries[i].chunk);
    }
    if (total > list->count) list = mem_realloc(list, list_bytes(total));
    if (total != list->count)
        memmove(list->entries + first + count, list->entries + end,
                (list->count - end) * sizeof(*entries));
    if (total < list->count) list = mem_realloc(list, list_bytes(total));
    for (uint32_t i = 0; i < count; i++) {
        struct chunk_entry *entry = &list->entries[first + i];
        *entry = entries[i];
        entry->part.bytes = (uint32_t)mem_usable_size(entry->chunk);
        list->sample_count += entry->part.count;
        list->chunk_bytes += entry->part.bytes;
    }
    list->count = total;
    samples->chunks = total == 0 ? NULL : list;
    if (total == 0) mem_free(list);
}

/* -- blocks -- */

/* The last block that begins at or before `time`, or else the first one. */
static struct block_place find_block(const struct samples *samples, uint64_t time) {
    uint32_t count = chunk_count(samples);
    if (count == 0 || (samples->tail_count > 0 && time >= samples->tail[0].time))
        return (struct block_place){.chunk = count};
    struct block_place place = {0};
    for (; count > 1; count -= count / 2) {
        if (entry_at(samples, place.chunk + count / 2)->part.first_time <= time)
            place.chunk += count / 2;
    }
    const struct bytes blocks = blocks_at(samples, place);
    // Each header says where the next one is, so the misses would otherwise come one after the other.
    for (size_t at = CACHE_LINE; at < blocks.len; at += CACHE_LINE)
        PREFETCH(blocks.data + at);
    for (uint32_t next = block_len(blocks.data);
         next < blocks.len && block_first_time(blocks.data + next) <= time;
         next += block_len(blocks.data + next))
        place.offset = next;
    return place;
}

static struct block_place next_block(const struct samples *samples, struct block_place place) {
    const struct bytes rest = blocks_at(samples, place);
    place.offset += block_len(rest.data);
    return block_len(rest.data) < rest.len ? place : (struct block_place){.chunk = place.chunk + 1};
}

static uint32_t decode_at(const struct samples *samples, struct block_place place,
                          struct sample *out) {
    uint32_t count = block_decode(blocks_at(samples, place), out);
    ASSERT(count > 0);
    return count;
}

/* Makes a chunk of the blocks that begin within `len` bytes, and advances `blocks`. */
static struct chunk_entry cut_chunk(struct bytes *blocks, size_t len) {
    struct samples_part part = {.first_time = block_first_time(blocks->data)};
    size_t last = 0;
    size_t end = 0;
    for (; end < len; end += block_len(blocks->data + last)) {
        last = end;
        part.count += block_count(blocks->data + last);
    }
    struct sample run[BLOCK_SAMPLES];
    part.last_time = run[block_decode(bytes_from(*blocks, last), run) - 1].time;
    struct chunk *chunk = chunk_create(bytes_part(*blocks, 0, end), (struct bytes){0});
    *blocks = bytes_from(*blocks, end);
    return (struct chunk_entry){chunk, part};
}

/* Replaces a block by 0 to BLOCK_SAMPLES + 1 samples. A block or chunk that is too large is halved. */
static void replace_block(struct samples *samples, struct block_place place,
                          const struct sample *run, uint32_t count) {
    const struct chunk *old = entry_at(samples, place.chunk)->chunk;
    const struct bytes rest = blocks_at(samples, place);
    uint8_t *joined = mem_alloc(old->len + 2 * BLOCK_BYTES_MAX);
    uint8_t *at = bytes_put(joined, bytes_of(old->blocks, place.offset));
    uint32_t head = count > BLOCK_SAMPLES ? count / 2 : count;
    if (head > 0) at += block_encode(run, head, true, at);
    if (head < count) at += block_encode(run + head, count - head, true, at);
    at = bytes_put(at, bytes_from(rest, block_len(rest.data)));

    struct bytes blocks = bytes_of(joined, (size_t)(at - joined));
    struct chunk_entry entries[2];
    uint32_t made = 0;
    if (blocks.len > CHUNK_BYTES * 3 / 2) entries[made++] = cut_chunk(&blocks, blocks.len / 2);
    if (blocks.len > 0) entries[made++] = cut_chunk(&blocks, blocks.len);
    splice_chunks(samples, place.chunk, place.chunk + 1, entries, made);
    mem_free(joined);
}

/* -- the tail -- */

/* Most series are short, so the first steps are small. */
static void resize_tail(struct samples *samples, uint32_t count) {
    enum { SMALL_STEP = 5 };
    uint32_t step = count <= 2 * SMALL_STEP ? SMALL_STEP : TAIL_STEP;
    samples->tail_cap = (uint16_t)((max_u64(count, 1) + step - 1) / step * step);
    samples->tail = mem_realloc(samples->tail, samples->tail_cap * sizeof(struct sample));
}

/* Moves the oldest samples of a full tail into a block. */
static void seal_block(struct samples *samples) {
    uint8_t encoded[BLOCK_BYTES_MAX];
    struct sample *tail = samples->tail;
    const struct bytes block = bytes_of(encoded, block_encode(tail, BLOCK_SAMPLES, true, encoded));
    struct chunk_entry entry = {
        .part = {tail[0].time, tail[BLOCK_SAMPLES - 1].time, BLOCK_SAMPLES, 0}};
    uint32_t end = chunk_count(samples);
    const struct chunk_entry *last = end == 0 ? NULL : entry_at(samples, end - 1);
    bool fits = last != NULL && last->part.count < CHUNK_SAMPLES &&
                sizeof(struct chunk) + last->chunk->len + block.len <= CHUNK_BYTES;
    struct bytes head = {0};
    if (fits) {
        head = bytes_of(last->chunk->blocks, last->chunk->len);
        entry.part.first_time = last->part.first_time;
        entry.part.count += last->part.count;
    }
    entry.chunk = chunk_create(head, block);
    splice_chunks(samples, end - fits, end, &entry, 1);
    samples->tail_count -= BLOCK_SAMPLES;
    memmove(tail, tail + BLOCK_SAMPLES, samples->tail_count * sizeof(*tail));
}

static void refill_tail(struct samples *samples) {
    const struct block_place last = find_block(samples, TIME_MAX);
    resize_tail(samples, BLOCK_SAMPLES);
    samples->tail_count = decode_at(samples, last, samples->tail);
    replace_block(samples, last, NULL, 0);
}

/* -- the whole -- */

void samples_deinit(struct samples *samples) {
    list_unref(samples->chunks);
    mem_free(samples->tail);
    *samples = (struct samples){0};
}

struct samples samples_snapshot(const struct samples *samples) {
    struct samples copy = {.chunks = samples->chunks,
                           .tail_count = samples->tail_count,
                           .has_had_nan = samples->has_had_nan};
    if (copy.tail_count == 0) return copy;
    if (copy.chunks != NULL) atomic_fetch_add(&copy.chunks->refs, 1);
    resize_tail(&copy, copy.tail_count);
    memcpy(copy.tail, samples->tail, copy.tail_count * sizeof(struct sample));
    return copy;
}

struct samples samples_copy(const struct samples *samples) {
    struct samples copy = samples_snapshot(samples);
    for (uint32_t i = 0; i < chunk_count(&copy); i++) {
        struct chunk_entry entry = *entry_at(&copy, i);
        entry.chunk =
            chunk_create(bytes_of(entry.chunk->blocks, entry.chunk->len), (struct bytes){0});
        splice_chunks(&copy, i, i + 1, &entry, 1);
    }
    return copy;
}

uint64_t samples_count(const struct samples *samples) {
    return samples->tail_count + (samples->chunks == NULL ? 0 : samples->chunks->sample_count);
}

uint64_t samples_count_before(const struct samples *samples, uint64_t time) {
    if (time == 0) return 0;
    const struct block_place place = find_block(samples, time);
    uint32_t end = chunk_count(samples);
    uint64_t count = samples_count(samples) - samples->tail_count;
    if (place.chunk == end) return count + lower_bound(samples->tail, samples->tail_count, time);
    if (place.chunk > end / 2) {
        for (uint32_t i = place.chunk; i < end; i++)
            count -= entry_at(samples, i)->part.count;
    } else {
        count = 0;
        for (uint32_t i = 0; i < place.chunk; i++)
            count += entry_at(samples, i)->part.count;
    }
    const uint8_t *blocks = entry_at(samples, place.chunk)->chunk->blocks;
    for (uint32_t at = 0; at < place.offset; at += block_len(blocks + at))
        count += block_count(blocks + at);
    struct sample run[BLOCK_SAMPLES];
    return count + lower_bound(run, decode_at(samples, place, run), time);
}

bool samples_find(const struct samples *samples, uint64_t time, double *out_value) {
    const struct block_place place = find_block(samples, time);
    struct sample decoded[BLOCK_SAMPLES];
    bool is_tail = place.chunk == chunk_count(samples);
    uint32_t count = is_tail ? samples->tail_count : decode_at(samples, place, decoded);
    const struct sample *run = is_tail ? samples->tail : decoded;
    uint32_t at = lower_bound(run, count, time);
    if (at == count || run[at].time != time) return false;
    *out_value = run[at].value;
    return true;
}

static NOINLINE void put_late(struct samples *samples, struct sample sample) {
    const struct block_place place = find_block(samples, sample.time);
    if (place.chunk == chunk_count(samples)) {
        samples->tail_count = put_in_run(samples->tail, samples->tail_count, sample);
        return;
    }
    struct sample run[BLOCK_SAMPLES + 1];
    replace_block(samples, place, run, put_in_run(run, decode_at(samples, place, run), sample));
}

void samples_put(struct samples *samples, struct sample sample) {
    if (UNLIKELY(isnan(sample.value))) {
        sample.value = NAN; // Processors differ in the sign of a NaN that they compute.
        samples->has_had_nan = true;
    }
    if (UNLIKELY(samples->tail_count == samples->tail_cap)) {
        if (samples->tail_count == SAMPLES_TAIL_MAX) seal_block(samples);
        resize_tail(samples, samples->tail_count + 1);
    }
    const struct sample *newest = samples_newest(samples);
    if (newest != NULL && sample.time <= newest->time) return put_late(samples, sample);
    samples->tail[samples->tail_count++] = sample;
}

/* Deletes the whole chunks that end the range, or else its part of one block. Returns the time at
 * which those began. */
static uint64_t delete_last_piece(struct samples *samples, uint64_t from, uint64_t to) {
    const struct block_place place = find_block(samples, to);
    uint32_t first = place.chunk + 1;
    while (first > 0 && entry_at(samples, first - 1)->part.first_time >= from &&
           entry_at(samples, first - 1)->part.last_time <= to)
        first--;
    if (first <= place.chunk) {
        uint64_t began = entry_at(samples, first)->part.first_time;
        splice_chunks(samples, first, place.chunk + 1, NULL, 0);
        return began;
    }
    struct sample run[BLOCK_SAMPLES];
    uint32_t count = decode_at(samples, place, run);
    uint64_t began = run[0].time;
    uint32_t left = delete_in_run(run, count, from, to);
    if (left < count) replace_block(samples, place, run, left);
    return began;
}

uint64_t samples_delete(struct samples *samples, uint64_t from, uint64_t to) {
    uint64_t before = samples_count(samples);
    if (before == 0 || from > to) return 0;
    uint64_t end = min_u64(to + 1, samples->tail[0].time);
    while (end > from && samples->chunks != NULL && end > entry_at(samples, 0)->part.first_time)
        end = delete_last_piece(samples, from, end - 1);
    samples->tail_count = delete_in_run(samples->tail, samples->tail_count, from, to);
    if (samples->tail_count == 0 && samples->chunks != NULL) refill_tail(samples);
    resize_tail(samples, samples->tail_count);
    return before - samples_count(samples);
}

void samples_trim(struct samples *samples, uint64_t time) {
    if (samples->chunks == NULL) {
        if (samples->tail_count == samples->tail_cap && time > 0)
            samples->tail_count = delete_in_run(samples->tail, samples->tail_count, 0, time - 1);
        return;
    }
    const struct block_place second = next_block(samples, (struct block_place){0});
    uint64_t second_time = second.chunk == chunk_count(samples)
                               ? samples->tail[0].time
                               : block_first_time(blocks_at(samples, second).data);
    if (second_time <= time) samples_delete(samples, 0, time - 1);
}

/* -- reading -- */

static void begin_reading(struct samples_cursor *cursor, const struct samples *samples,
                          uint64_t from, uint64_t to) {
    cursor->samples = samples;
    cursor->from = from;
    cursor->to = min_u64(to, TIME_MAX);
    cursor->has_ended = from > cursor->to || samples->tail_count == 0;
    cursor->run = cursor->decoded;
    cursor->count = 0;
    cursor->place = find_block(samples, cursor->is_backward ? to : from);
}

void samples_cursor_init(struct samples_cursor *cursor, const struct samples *samples,
                         uint64_t from, uint64_t to) {
    cursor->is_backward = false;
    begin_reading(cursor, samples, from, to);
}

void samples_cursor_init_backward(struct samples_cursor *cursor, const struct samples *samples,
                                  uint64_t from, uint64_t to) {
    cursor->is_backward = true;
    begin_reading(cursor, samples, from, to);
}

bool samples_cursor_next(struct samples_cursor *cursor) {
    if (cursor->has_ended) return false;
    const struct samples *samples = cursor->samples;
    const struct block_place place = cursor->place;
    struct sample *run = cursor->decoded;
    bool is_tail = place.chunk == chunk_count(samples);
    uint32_t count = is_tail ? samples->tail_count : decode_at(samples, place, run);
    if (is_tail) memcpy(run, samples->tail, count * sizeof(*run));
    uint32_t first = lower_bound(run, count, cursor->from);
    cursor->run = run + first;
    cursor->count = lower_bound(run, count, cursor->to + 1) - first;
    if (cursor->is_backward) {
        cursor->has_ended = run[0].time <= cursor->from || (place.chunk == 0 && place.offset == 0);
        if (!cursor->has_ended) cursor->place = find_block(samples, run[0].time - 1);
    } else {
        cursor->has_ended = is_tail || run[count - 1].time >= cursor->to;
        if (!cursor->has_ended) cursor->place = next_block(samples, place);
    }
    return true;
}

/* -- storage -- */

uint32_t samples_part_count(const struct samples *samples) {
    return chunk_count(samples) + 1;
}

struct samples_part samples_part(const struct samples *samples, uint32_t index) {
    if (index < chunk_count(samples)) return entry_at(samples, index)->part;
    if (samples->tail_count == 0) return (struct samples_part){0};
    return (struct samples_part){samples->tail[0].time, samples_newest(samples)->time,
                                 samples->tail_count,
                                 samples->tail_cap * (uint32_t)sizeof(struct sample)};
}

size_t samples_memory_used(const struct samples *samples) {
    const struct chunk_list *list = samples->chunks;
    return samples->tail_cap * sizeof(struct sample) +
           (list == NULL ? 0 : mem_usable_size(list) + list->chunk_bytes);
}

bool samples_compact(struct samples *samples, uint32_t *inout_index, struct mem_mover *mover) {
    if (*inout_index == 0) samples->tail = mem_mover_compact(mover, samples->tail);
    if (samples->chunks == NULL || atomic_load(&samples->chunks->refs) > 1) return true;
    if (*inout_index == 0) samples->chunks = mem_mover_compact(mover, samples->chunks);
    while (*inout_index < samples->chunks->count) {
        struct chunk_entry *entry = entry_at(samples, (*inout_index)++);
        if (atomic_load(&entry->chunk->refs) == 1)
            entry->chunk = mem_mover_compact(mover, entry->chunk);
        if (mem_mover_is_spent(mover)) return false;
    }
    return true;
}
