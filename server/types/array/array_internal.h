/* What the commands of arrays share, and the handlers that the rows name. */
#pragma once

#include "server/dispatch/context.h"
#include "server/types/array/array.h"
#include "server/types/array/array_value.h"

/* A record that owns the array. */
MUST_USE struct record *array_record_create(struct bytes key, struct array *array);

/* The command's array for reading; an empty one for a missing key. NULL after a WRONGTYPE reply. */
const struct array *array_find(struct command_context *context);

/* Reads an argument as an index up to `max`. False after an error reply. */
bool array_parse_index(struct command_context *context, uint32_t argument, uint64_t max,
                       uint64_t *out);

/* Checks the arguments from 2 on, `step` apart, as indexes. False after an error reply. */
bool array_check_indexes(struct command_context *context, uint32_t step);

/* An argument that array_check_indexes has accepted. */
uint64_t array_index_at(const struct command_context *context, uint32_t argument);

/* Indexes from `start` to `end`, both inclusive; backwards if `start` is the higher one. */
struct array_range {
    uint64_t start;
    uint64_t end;
};

/* Reads arguments 2 and 3. False after an error reply. */
bool array_parse_range(struct command_context *context, struct array_range *out);

/* Reads the number after LIMIT. False after an error reply. */
bool array_parse_limit(struct command_context *context, uint32_t argument, uint64_t *out);

static inline bool array_range_is_reverse(struct array_range range) {
    return range.start > range.end;
}

static inline uint64_t array_count_in(const struct array *array, struct array_range range) {
    return array_range_is_reverse(range) ? array_count_between(array, range.end, range.start)
                                         : array_count_between(array, range.start, range.end);
}

/* Replies with an integer, or if a signed one can't hold it with a big number (RESP2: its digits). */
void array_reply_index(struct reply_writer *reply, uint64_t index);

/* array_read.c */
void array_arcount(struct command_context *context);
void array_arget(struct command_context *context);
void array_argetrange(struct command_context *context);
void array_arinfo(struct command_context *context);
void array_arlastitems(struct command_context *context);
void array_arlen(struct command_context *context);
void array_armget(struct command_context *context);
void array_arnext(struct command_context *context);
void array_arscan(struct command_context *context);

/* array_search.c */
void array_argrep(struct command_context *context);
void array_arop(struct command_context *context);

/* array_write.c */
void array_ardel(struct command_context *context);
void array_ardelrange(struct command_context *context);
void array_arinsert(struct command_context *context);
void array_armset(struct command_context *context);
void array_arring(struct command_context *context);
void array_arseek(struct command_context *context);
void array_arset(struct command_context *context);

/* Estimates for the descriptors (dispatch/execution/cost_models.h). */
uint64_t array_values_cost(const struct cost_query *query);
uint64_t array_indexes_cost(const struct cost_query *query);
enum { ARRAY_REGEX_COST_FACTOR = 16 }; /* A regular expression, against a plain predicate. */
uint64_t array_grep_cost(const struct cost_query *query);
uint64_t array_deletion_cost(const struct cost_query *query);
uint64_t array_info_cost(const struct cost_query *query);
uint64_t array_ring_cost(const struct cost_query *query);
