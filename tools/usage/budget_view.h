/* The memory budgets of a server or of a cluster's primaries, as a table or as JSON. No IO. */
#pragma once

#include "server/base/buffer.h"

struct json;

#define NODE_BUDGET_ANY_DB (-1)

/* An entry of MEMORY BUDGETS. The texts are borrowed. */
struct node_budget {
    struct bytes pattern;
    struct bytes action;
    int64_t db;
    uint64_t limit_bytes;
    uint64_t bytes;
    uint64_t keys;
    uint64_t refusals;
    uint64_t evictions;
    bool is_counting; /* `bytes` and `keys` are still too low. */
};

struct budget_row;

/* All zero: empty. */
struct budget_view {
    struct budget_row *rows;
    size_t count;
    uint32_t node_count;    /* Nodes that have answered, */
    uint32_t missing_count; /* and those that have not. */
};

void budget_view_deinit(struct budget_view *view);

/* Adds to the row with this pattern, database and action. `node` is its address. */
void budget_view_add(struct budget_view *view, const struct node_budget *budget, struct bytes node);

/* Appends nothing if all nodes have answered and none has a budget. */
void budget_view_draw(const struct budget_view *view, struct buffer *out);

/* Writes members into the open object. */
void budget_view_write_json(const struct budget_view *view, struct json *json);
