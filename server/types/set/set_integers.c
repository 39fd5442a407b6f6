#include "server/base/mem.h"
#include "server/rdb/rdb_writer.h"
#include "server/structs/intset.h"
#include "server/types/conversion.h"
#include "server/types/set/set_integers_internal.h"
#include "server/types/set/set_internal.h"

static uint32_t width_of(int64_t member) {
    return (uint32_t)(71 - __builtin_clrsbll(member)) / 8;
}

static inline void write_member(uint8_t *at, int64_t member, size_t width) {
    bytes_put(at, bytes_of(&member, min_u64(width, sizeof(member))));
}

/* The index of the member, or where it belongs. No branch depends on a comparison, since the processor
 * would guess half of them wrong. */
static inline bool find_index(struct set_integers integers, int64_t member, size_t *out) {
    size_t low = 0;
    *out = 0;
    if (integers.count == 0) return false;
    // `rest` begins at `low`, so no probe waits for a multiplication.
    struct set_integers rest = integers;
    for (size_t left = integers.count; left > 1; left -= left / 2) {
        size_t mask = 0 - (size_t)(set_integers_get(rest, left / 2) <= member);
        rest.members += left / 2 * integers.width & mask;
        low += left / 2 & mask;
    }
    int64_t here = set_integers_get(rest, 0);
    *out = low + (here < member);
    return here == member;
}

bool set_integers_contain(const struct record *record, int64_t member) {
    size_t index;
    return find_index(set_integers_of(record), member, &index);
}

/* Rewrites the members from the last one on, so that none is overwritten before it is read. */
static NOINLINE void widen(struct record *record, struct set_integers old, size_t width) {
    size_t len = (size_t)old.count * old.width;
    old.members = body_splice(record, len, 0, old.count * width - len, 0) - len;
    for (size_t i = old.count; i-- > 0;)
        write_member(old.members + i * width, set_integers_get(old, i), width);
}

bool set_integers_add(struct record *record, int64_t member) {
    const struct set_integers integers = set_integers_of(record);
    size_t index = integers.count; // Ids, and the members of another set, come in ascending order.
    if (index > 0 && member <= set_integers_get(integers, index - 1) &&
        find_index(integers, member, &index))
        return false;
    size_t width = max_u64(width_of(member), integers.width);
    if (width > integers.width && integers.count > 0) widen(record, integers, width);
    write_member(body_splice(record, index * width, 0, width, 1), member, width);
    return true;
}

bool set_integers_remove(struct record *record, int64_t member) {
    const struct set_integers integers = set_integers_of(record);
    size_t index;
    if (!find_index(integers, member, &index)) return false;
    (void)body_splice(record, index * integers.width, integers.width, 0, -1);
    return true;
}

/* -- RDB -- */

static uint32_t saved_width_of(uint32_t width) {
    return width <= 2 ? 2 : width <= 4 ? 4 : 8;
}

struct body set_integers_convert(uint8_t *intset) {
    const struct set_integers saved = {intset + INTSET_HEADER_BYTES, (uint32_t)intset_count(intset),
                                       (uint32_t)intset_width(intset)};
    uint32_t width = (uint32_t)max_u64(width_of(set_integers_get(saved, 0)),
                                       width_of(set_integers_get(saved, saved.count - 1)));
    // The intset may be wider than its members need, and is saved again with that width.
    while (saved_width_of(width) < saved.width)
        width++;
    for (size_t i = 0; width < saved.width && i < saved.count; i++)
        write_member(saved.members + i * width, set_integers_get(saved, i), width);
    return (struct body){saved.members, saved.count * width, saved.count};
}

void set_integers_save(const struct record *record, struct rdb_writer *writer) {
    const struct set_integers integers = set_integers_of(record);
    const uint32_t header[] = {saved_width_of(integers.width), integers.count};
    const size_t width = header[0];
    const size_t len = sizeof(header) + integers.count * width;
    if (!conversion_may_copy(len)) {
        rdb_write_length(writer, len);
        rdb_write_raw(writer, bytes_of(header, sizeof(header)));
        for (size_t i = 0; i < integers.count; i++)
            rdb_write_raw(writer, bytes_of(&(int64_t){set_integers_get(integers, i)}, width));
        return;
    }
    uint8_t on_stack[4096];
    size_t space = len + sizeof(int64_t); // Each member is written as eight bytes.
    uint8_t *intset = space <= sizeof(on_stack) ? on_stack : mem_alloc(space);
    uint8_t *at = bytes_put(intset, bytes_of(header, sizeof(header)));
    for (size_t i = 0; i < integers.count; i++, at += width)
        memcpy(at, &(int64_t){set_integers_get(integers, i)}, sizeof(int64_t));
    rdb_write_string(writer, bytes_of(intset, len));
    if (intset != on_stack) mem_free(intset);
}
