/* Any replies of any parts become exactly one reply. The first bytes choose the merge. */
#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/forward/merge.h"
#include "server/forward/reply_end.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    enum { CHOICES = 3, COUNT_MAX = 4 };
    if (size < CHOICES) return 0;
    struct merge *merge = mem_alloc(sizeof(*merge) + COUNT_MAX * sizeof(merge->parts[0]));
    *merge = (struct merge){.kind = data[0] % (MERGE_COUNTS + 1),
                            .is_write = data[0] >= 128,
                            .part_count = data[1] % COUNT_MAX + 1u,
                            .random = data[2],
                            .key_count = data[2] % COUNT_MAX + 1u};
    for (uint32_t i = 0; i < COUNT_MAX; i++)
        merge->parts[i] = i % merge->part_count;
    struct buffer out = {0};
    merge_replies(merge, bytes_of(data + CHOICES, size - CHOICES),
                  &(struct reply_writer){.out = &out, .resp = 2});
    struct reply_end state = {0};
    size_t len;
    ASSERT(reply_end_find(&state, buffer_view(&out), &len) == REPLY_END_FOUND && len == out.len);
    buffer_deinit(&out);
    mem_free(merge);
    return 0;
}
