/* The rows of an aggregation in RESP2 and RESP3. */
#include <inttypes.h>

#include "server/search/aggregate/aggregate_internal.h"

static void reply_value(struct reply_writer *reply, struct value value) {
    char digits[VALUE_NUMBER_TEXT_MAX];
    if (value.kind == VALUE_TEXT) {
        reply_bulk(reply, value_text(value));
    } else if (value.kind == VALUE_NUMBER) {
        reply_bulk(reply, value_format_number(value.number, digits));
    } else if (value.kind == VALUE_LIST) {
        reply_array(reply, value.len);
        for (uint32_t i = 0; i < value.len; i++)
            reply_value(reply, value.items[i]);
    } else {
        reply_null(reply);
    }
}

void aggregate_reply_pairs(struct reply_writer *reply, struct value row) {
    reply_map(reply, row.len / 2);
    for (uint32_t i = 0; i < row.len; i++)
        reply_value(reply, row.items[i]);
}

void aggregate_reply_head(struct reply_writer *reply, uint64_t total, size_t row_count) {
    if (!reply_is_resp3(reply)) {
        reply_array(reply, 1 + row_count);
        reply_integer(reply, (int64_t)total);
        return;
    }
    reply_map(reply, 5);
    reply_simple(reply, "attributes");
    reply_empty_array(reply);
    reply_simple(reply, "format");
    reply_simple(reply, "STRING");
    reply_simple(reply, "results");
    reply_array(reply, row_count);
}

void aggregate_reply_row(struct reply_writer *reply, struct value row) {
    if (!reply_is_resp3(reply)) {
        aggregate_reply_pairs(reply, row);
        return;
    }
    reply_map(reply, 2);
    reply_simple(reply, "extra_attributes");
    aggregate_reply_pairs(reply, row);
    reply_simple(reply, "values");
    reply_empty_array(reply);
}

void aggregate_reply_tail(struct reply_writer *reply, uint64_t total) {
    if (!reply_is_resp3(reply)) return;
    reply_simple(reply, "total_results");
    reply_integer(reply, (int64_t)total);
    reply_simple(reply, "warning");
    reply_empty_array(reply);
}

bool aggregate_reply_rows(struct search_request *request, struct aggregation *aggregation,
                          size_t count, struct reply_writer *reply,
                          void (*reply_row)(struct reply_writer *reply, struct value row)) {
    if (count > request->rows_max)
        return request_fail(
            request, "The reply would have more than %" PRIu64 " rows (search-max-search-results)",
            request->rows_max);
    for (size_t i = 0; i < count; i++) {
        struct value row = aggregation_row(aggregation, i);
        if (!request_proceed_writing(request, reply->out, row_size(row.items, row.len)))
            return false;
        reply_row(reply, row);
    }
    return true;
}
