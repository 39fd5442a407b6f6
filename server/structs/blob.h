/* A long string in an allocation of its own. References are counted, so that others than its record
 * may use it.
 *
 * Only the owner of the single reference may change the bytes (blob_is_shared is false). Any thread
 * may retain and release. The pages beyond a blob's capacity are trimmed (base/mem_trim.h).
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"
#include "server/base/mem_mover.h"

struct blob {
    _Atomic uint64_t refs; /* Owners in the low half, borrowers in the high half. */
    size_t len;
    size_t cap;                 /* The length of a string that fits into `data`. */
    uint8_t *data;              /* Behind this struct, or in `block`. */
    void *block;                /* An adopted allocation, or NULL. */
    struct cow_reader *readers; /* Of the string that owns it (structs/cow.h). */
};

/* A blob with one reference, length 0 and room for at least `cap` bytes. blob_create never returns
 * NULL; blob_try_create does when there is no memory. */
MUST_USE struct blob *blob_create(size_t cap);
MUST_USE struct blob *blob_try_create(size_t cap);

/* A blob of these bytes. Never NULL. */
MUST_USE struct blob *blob_create_copy(struct bytes bytes);

/* A blob of the first `len` bytes of an allocation, without a copy. */
MUST_USE struct blob *blob_create_take(void *block, size_t len);

/* An allocation that its owner would part with, such as the buffer in which a long request has
 * arrived. It is charged to the clients' account. */
struct blob_offer {
    void *block; /* NULL: the offer is withdrawn. */
    size_t len;  /* Of its content. */
    /* NULL, or the blob that owns the block now. The old owner has borrowed it, and may read the
     * whole content until blob_give_back. */
    struct blob *adopter;
    size_t dropped_bytes; /* Given back to the kernel. The owner ends their ledger_discount. */
    bool
        is_needed; /* A copy may not fit, so the block is adopted even if a copy would be smaller. */
};

/* The offer's adopter, if it has these bytes or can be made of them; otherwise NULL. */
struct blob *blob_adopter_of(struct blob_offer *offer, struct bytes bytes);

/* A blob of these bytes without a copy. NULL: they are not in the offered block, the block is taken,
 * or a copy would need less memory. */
MUST_USE struct blob *blob_adopt(struct blob_offer *offer, struct bytes bytes);

/* Keeps the bytes for a client until blob_give_back: in the offered block if possible, else in a
 * copy. `offer` may be NULL. The result can be offered again, as an `adopter`. */
MUST_USE struct blob *blob_borrow_bytes(struct blob_offer *offer, struct bytes bytes);

/* Bytes that it counts for in the ledger. */
size_t blob_memory_used(const struct blob *blob);

/* Whether a string of `len` bytes fits into the blob, and would not waste much of it. */
bool blob_suits(const struct blob *blob, size_t len);

/* Adds a reference to the same blob. */
struct blob *blob_retain(struct blob *blob);

/* Drops a reference; the last one frees the blob. NULL is fine. */
void blob_release(struct blob *blob);

/* The same for a client that only reads the bytes. Once borrowers alone keep a blob, it is no longer
 * data, and is charged to the clients' account. */
struct blob *blob_borrow(struct blob *blob);
void blob_give_back(struct blob *blob);

static inline bool blob_is_shared(const struct blob *blob) {
    return atomic_load_explicit(&blob->refs, memory_order_acquire) > 1;
}

/* Moves a blob that has one reference (base/mem_mover.h). Returns its new address. */
MUST_USE struct blob *blob_compact(struct blob *blob, struct mem_mover *mover);

static inline struct bytes blob_view(const struct blob *blob) {
    return bytes_of(blob->data, blob->len);
}

/* Returns the same bytes in a blob that only the caller refers to, with room for `len` bytes: the
 * same blob, or a copy, for which the caller's reference was dropped. Bytes after the old length
 * are undefined. The capacity doubles up to a megabyte and then grows by an eighth, so appending is
 * O(1) amortised. NULL when there is no memory; the old reference stays. `readers` goes with the
 * result, and the caller tells them (cow_moved). */
MUST_USE struct blob *blob_make_room(struct blob *blob, size_t len);
