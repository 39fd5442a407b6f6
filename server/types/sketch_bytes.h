/* The array of bytes behind a filter or a sketch. It begins as zeros and never changes its size.
 *
 * It is one allocation, so that a probe costs one cache miss. Images read it in pages, and a writer
 * copies only the pages that it changes before they were read (structs/cow.h). Read `data` directly;
 * write through sketch_bytes_change.
 */
#pragma once

#include "server/image/image.h"
#include "server/rdb/rdb_reader.h"

/* The longest string of an RDB file. */
#define SKETCH_BYTES_MAX RDB_STRING_MAX_BYTES
#define SKETCH_TOO_BIG_ERROR "ERR the requested size is above the limit of 4 GB"
#define SKETCH_MAXMEMORY_ERROR "OOM the requested size does not fit into 'maxmemory'."

enum { SKETCH_PAGE_BYTES = 2048 };

/* All-zero is fine for sketch_bytes_deinit. After moving this struct, call sketch_bytes_moved. */
struct sketch_bytes {
    uint8_t *data;
    size_t len;
    struct cow_reader *readers; /* For `readers` of struct data_type. */
};

/* -- sizes that a command asks for -- */

/* Checks `bytes` more, in any number of arrays, against maxmemory and the process's limit, and may
 * evict keys of other slots. Returns NULL if they fit, or else the text of an error reply. A
 * primary's command is refused only what the process could not survive. */
const char *sketch_bytes_make_room(const struct command_context *context, uint64_t bytes);

/* The same for one array, which must not exceed SKETCH_BYTES_MAX. False after an error reply. */
MUST_USE bool sketch_bytes_require(const struct command_context *context, uint64_t len);

/* -- the array -- */

/* `len`: 1 .. SKETCH_BYTES_MAX. False: the allocator has no such memory. O(len) */
MUST_USE bool sketch_bytes_init(struct sketch_bytes *array, size_t len);
void sketch_bytes_init_copy(struct sketch_bytes *array, const struct sketch_bytes *source);
/* Images keep what they have not read yet. */
void sketch_bytes_deinit(struct sketch_bytes *array);

static inline void sketch_bytes_moved(struct sketch_bytes *array) {
    cow_moved(&array->readers, array);
}

/* Returns the `len` bytes at `offset`, which the running command may then change. */
static inline uint8_t *sketch_bytes_change(struct sketch_bytes *array, size_t offset, size_t len) {
    if (UNLIKELY(array->readers != NULL)) {
        for (size_t page = offset / SKETCH_PAGE_BYTES; page * SKETCH_PAGE_BYTES < offset + len;
             page++)
            cow_keep_number(array->readers, page);
    }
    return array->data + offset;
}

/* -- for the members of struct data_type -- */

size_t sketch_bytes_memory_used(const struct sketch_bytes *array);
size_t sketch_bytes_free_effort(const struct sketch_bytes *array);
void sketch_bytes_compact(struct sketch_bytes *array, struct mem_mover *mover);
void sketch_bytes_digest(const struct sketch_bytes *array, struct digest *digest);

/* Writes the next `max_bytes` or so of the array as a string of a module's value. *inout_offset is 0
 * at first, and again at the end, when the result is true. Only an array that takes one step is
 * compressed. */
bool sketch_bytes_save_step(const struct sketch_bytes *array, uint64_t *inout_offset,
                            struct rdb_writer *writer, size_t max_bytes);

/* Reads such a string, which must have `len` bytes. Checks that number against the limits first. */
MUST_USE enum status sketch_bytes_load(struct sketch_bytes *array, uint64_t len,
                                       struct rdb_reader *reader,
                                       const struct data_type_load_context *context);

/* Adds the array to an image: as that string, or as commands `command key position bytes` that leave
 * out runs of zeros. A position is `base` plus the offset of the END of the bytes. `command` must be a
 * literal. */
void sketch_bytes_describe(struct sketch_bytes *array, struct image *image,
                           struct image_output *out, const char *command, uint64_t base);
