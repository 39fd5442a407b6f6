/* Estimates for the commands on ranges of arrays. */
#include "server/base/minmax.h"
#include "server/base/number.h"
#include "server/dispatch/execution/cost_models.h"
#include "server/types/array/array_internal.h"

enum { SHORT_COUNT = 256 }; /* A shorter array is taken whole. */

static bool parse_range(const struct cost_query *query, uint32_t argument,
                        struct array_range *out) {
    const struct bytes *bounds = query->argv + argument;
    uint64_t *ends[] = {&out->start, &out->end};
    for (unsigned i = 0; i < 2; i++) {
        // ARGREP also takes "-" and "+" for the ends of the array.
        *ends[i] = bytes_equal_text(bounds[i], "+") ? ARRAY_INDEX_MAX : 0;
        bool is_end = bytes_equal_text(bounds[i], "+") || bytes_equal_text(bounds[i], "-");
        if (!is_end && (!number_parse_u64(bounds[i], ends[i]) || *ends[i] > ARRAY_INDEX_MAX))
            return false;
    }
    return true;
}

static uint64_t count_values(const struct cost_query *query, const struct record *record,
                             uint32_t argument) {
    if (record == NULL) return 0;
    const struct array *array = record_pointer(record);
    struct array_range range;
    if (array_count(array) < SHORT_COUNT) return array_count(array);
    return parse_range(query, argument, &range) ? array_count_in(array, range) : 0;
}

uint64_t array_values_cost(const struct cost_query *query) {
    // USED reads only the counts of whole leaves.
    if (query->command->handler == array_arop && bytes_equal_text_nocase(query->argv[4], "USED"))
        return 0;
    const struct record *record = cost_record_of_type(query, 0, RECORD_ARRAY);
    uint64_t count = count_values(query, record, 2);
    if (query->command->handler == array_arscan)
        count = min_u64(count, cost_number(query, 5, UINT64_MAX));
    return cost_of_elements(query, record, count);
}

/* Holes are part of the reply. */
uint64_t array_indexes_cost(const struct cost_query *query) {
    struct array_range range;
    if (!parse_range(query, 2, &range)) return 0;
    uint64_t indexes = max_u64(range.start, range.end) - min_u64(range.start, range.end);
    return cost_product(indexes, query->command->cost.unit_ns) + array_values_cost(query);
}

/* Each predicate reads every byte, and a regular expression does so slowly. */
uint64_t array_grep_cost(const struct cost_query *query) {
    uint64_t predicates = (query->argc - 4) / 2;
    if (cost_find_option(query, 5, "RE") < query->argc) predicates *= ARRAY_REGEX_COST_FACTOR;
    return cost_product(array_values_cost(query), predicates);
}

uint64_t array_deletion_cost(const struct cost_query *query) {
    const struct record *record = cost_record_of_type(query, 0, RECORD_ARRAY);
    uint64_t count = 0;
    for (uint32_t i = 2; i + 1 < query->argc && i < 2 * SHORT_COUNT; i += 2)
        count += count_values(query, record, i);
    return count * query->command->cost.unit_ns;
}

uint64_t array_info_cost(const struct cost_query *query) {
    const struct record *record = cost_record_of_type(query, 0, RECORD_ARRAY);
    return record == NULL ? 0 : array_count(record_pointer(record)) * query->command->cost.unit_ns;
}
