/* The input is a value of memory-budgets, then a zero byte, then a key's name. */
#include "server/base/check.h"
#include "server/base/glob.h"
#include "server/keyspace/budget_list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    size_t len = 0;
    while (len < size && data[len] != 0)
        len++;
    struct buffer error = {0};
    struct budget_list *list = budget_list_parse(bytes_of(data, len), &error);
    ASSERT((list == NULL) == (error.len > 0));
    if (list != NULL && len + 1 < size) {
        const struct bytes name = bytes_of(data + len + 1, size - len - 1);
        uint32_t first = 0;
        while (first < list->count && !(budget_entry_covers(&list->entries[first], 0) &&
                                        glob_matches(list->entries[first].glob, name, false)))
            first++;
        ASSERT(budget_list_match(list, 0, name) == (first < list->count ? first : BUDGET_NONE));
        (void)budget_list_fits(list, size, &error); // Either result is valid.
    }
    budget_list_destroy(list);
    buffer_deinit(&error);
    return 0;
}
