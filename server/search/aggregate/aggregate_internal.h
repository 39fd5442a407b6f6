/* What the commands of aggregate.h share. */
#pragma once

#include "server/index/aggregate/aggregation.h"
#include "server/search/aggregate/aggregate.h"
#include "server/search/query/results.h"

/* -- steps.c -- */

/* What is read from a document in one go. */
struct load_list {
    const struct search_column **sources;
    uint32_t *columns;
    size_t count;
    uint32_t document_column; /* Or NO_COLUMN. */
};

struct steps {
    struct aggregate_plan plan;
    struct load_list early;
    struct load_list late;
};

/* A reader at the argument that follows the index. */
struct clause_reader steps_reader(struct search_request *request);

/* Takes a step, or an option that all queries have. */
MUST_USE bool steps_take(struct search_request *request, struct clause_reader *reader,
                         struct clauses *clauses);

/* Makes the plan. Unless its first stage `runs_on_shards`, all loads are late. */
MUST_USE bool steps_plan(struct steps *steps, struct search_request *request,
                         const struct plan_spec *spec, bool runs_on_shards);

struct workspace steps_workspace(struct search_request *request);

/* The function of a struct row_loader, and its argument. */
struct loading {
    struct search_shard *shard;
    const struct load_list *list;
};
bool steps_load(void *arg, struct value *row, struct arena *arena);

/* -- replies.c. A row is a list of names and values in turn. -- */

void aggregate_reply_row(struct reply_writer *reply, struct value row);

/* Writes the first rows of a finished aggregation, within the request's limits. */
MUST_USE bool aggregate_reply_rows(struct search_request *request, struct aggregation *aggregation,
                                   size_t count, struct reply_writer *reply,
                                   void (*reply_row)(struct reply_writer *reply, struct value row));

/* -- cursor_commands.c -- */

void cursor_read_handler(struct command_context *context);
void cursor_delete_handler(struct command_context *context);
