/* A message that is accepted can be encoded and accepted again, and no answer completes a slot that
 * its node was not asked for. */
#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/fanout/core/message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_request(struct bytes input, struct buffer *encoded) {
    struct task_request request;
    struct task_request again;
    if (!task_request_decode(input, &request)) return;
    task_request_encode(&request, encoded);
    ASSERT(task_request_decode(buffer_view(encoded), &again));
    ASSERT(memcmp(&request.assignment.slots, &again.assignment.slots, sizeof(struct slot_set)) ==
           0);
    uint32_t count;
    struct bytes *sorted = string_list_sort(request.skipped, &count);
    for (struct bytes key; string_list_next(&again.skipped, &key);)
        ASSERT(sorted_strings_have(sorted, count, key));
    mem_free(sorted);
}

static void try_answer(const struct task_answer *answer, struct buffer *encoded) {
    struct task_answer again;
    task_answer_encode(answer, encoded);
    ASSERT(task_answer_decode(buffer_view(encoded), &again) && again.part_len == answer->part_len);
    slot_groups_clear(&again.claim.referrals);

    struct assignment assignment = {0};
    struct coverage coverage;
    memset(&assignment.slots, 0xff, sizeof(assignment.slots));
    coverage_init(&coverage, &assignment.slots);
    slot_set_remove(&assignment.slots, 0);
    if (coverage_accept(&coverage, &assignment, &answer->claim, 1))
        ASSERT(slot_set_has(&coverage.incomplete, 0));
    coverage_deinit(&coverage);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct buffer encoded = {0};
    struct task_answer answer;
    try_request(bytes_of(data, size), &encoded);
    buffer_clear(&encoded);
    if (task_answer_decode(bytes_of(data, size), &answer)) try_answer(&answer, &encoded);
    slot_groups_clear(&answer.claim.referrals);
    buffer_deinit(&encoded);
    return 0;
}
