#include "tools/usage/budget_view.h"

#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/utf8.h"
#include "tools/client/human_size.h"
#include "tools/client/json.h"

struct budget_row {
    struct buffer pattern;
    struct buffer action;
    struct node_budget sum; /* Without the texts. */
    uint32_t node_count;
    /* A budget applies to each node, so the fullest one decides whether writes fail. */
    double fullest_share;
    struct buffer fullest_node;
};

void budget_view_deinit(struct budget_view *view) {
    for (size_t i = 0; i < view->count; i++) {
        buffer_deinit(&view->rows[i].pattern);
        buffer_deinit(&view->rows[i].action);
        buffer_deinit(&view->rows[i].fullest_node);
    }
    mem_free(view->rows);
    *view = (struct budget_view){0};
}

static struct budget_row *row_for(struct budget_view *view, const struct node_budget *budget) {
    for (size_t i = 0; i < view->count; i++) {
        struct budget_row *row = &view->rows[i];
        if (row->sum.db == budget->db && bytes_equal(buffer_view(&row->pattern), budget->pattern) &&
            bytes_equal(buffer_view(&row->action), budget->action))
            return row;
    }
    view->rows = mem_realloc(view->rows, (view->count + 1) * sizeof(*view->rows));
    struct budget_row *row = &view->rows[view->count++];
    *row = (struct budget_row){.sum.db = budget->db};
    buffer_append_bytes(&row->pattern, budget->pattern);
    buffer_append_bytes(&row->action, budget->action);
    return row;
}

void budget_view_add(struct budget_view *view, const struct node_budget *budget,
                     struct bytes node) {
    struct budget_row *row = row_for(view, budget);
    row->sum.limit_bytes += budget->limit_bytes;
    row->sum.bytes += budget->bytes;
    row->sum.keys += budget->keys;
    row->sum.refusals += budget->refusals;
    row->sum.evictions += budget->evictions;
    row->sum.is_counting |= budget->is_counting;
    double share = (double)budget->bytes / (double)max_u64(budget->limit_bytes, 1);
    if (row->node_count++ > 0 && share <= row->fullest_share) return;
    row->fullest_share = share;
    buffer_clear(&row->fullest_node);
    buffer_append_bytes(&row->fullest_node, node);
}

static void draw_row(const struct budget_view *view, const struct budget_row *row, int node_width,
                     struct buffer *out) {
    char used[HUMAN_SIZE_MAX];
    char limit[HUMAN_SIZE_MAX];
    buffer_append_format(
        out, " %9s %9s %6.1f%%  %-*.*s %10llu %9llu %9llu  ", human_size(row->sum.bytes, used),
        human_size(row->sum.limit_bytes, limit), 100 * row->fullest_share, node_width,
        BYTES_PRINTED(buffer_view(&row->fullest_node)), (unsigned long long)row->sum.keys,
        (unsigned long long)row->sum.refusals, (unsigned long long)row->sum.evictions);
    utf8_append_printable(out, buffer_view(&row->action));
    buffer_append_format(out, "%*s", (int)sub_or_zero(strlen("ACTION"), row->action.len) + 2, "");
    if (row->sum.db != NODE_BUDGET_ANY_DB)
        buffer_append_format(out, "db=%lld ", (long long)row->sum.db);
    utf8_append_printable(out, buffer_view(&row->pattern));
    if (row->sum.is_counting) buffer_append_text(out, "  (still being counted)");
    if (row->node_count < view->node_count)
        buffer_append_format(out, "  (only on %u of %u nodes)", row->node_count, view->node_count);
    buffer_append_u8(out, '\n');
}

void budget_view_draw(const struct budget_view *view, struct buffer *out) {
    uint64_t width = strlen("ON NODE");
    for (size_t i = 0; i < view->count; i++)
        width = max_u64(width, view->rows[i].fullest_node.len);
    if (view->count > 0)
        buffer_append_format(
            out, "Memory budgets:\n %9s %9s %7s  %-*s %10s %9s %9s  ACTION  BUDGET\n", "USED",
            "LIMIT", "FULLEST", (int)width, "ON NODE", "KEYS", "REFUSALS", "EVICTIONS");
    for (size_t i = 0; i < view->count; i++)
        draw_row(view, &view->rows[i], (int)width, out);
    if (view->missing_count > 0)
        buffer_append_format(out, "Memory budgets are unknown for %u of %u primaries.\n",
                             view->missing_count, view->missing_count + view->node_count);
}

void budget_view_write_json(const struct budget_view *view, struct json *json) {
    json_array(json, "budgets");
    for (size_t i = 0; i < view->count; i++) {
        const struct budget_row *row = &view->rows[i];
        json_object(json, NULL);
        json_text(json, "pattern", buffer_view(&row->pattern));
        if (row->sum.db == NODE_BUDGET_ANY_DB) {
            json_null(json, "db");
        } else {
            json_number(json, "db", row->sum.db);
        }
        json_text(json, "action", buffer_view(&row->action));
        json_number(json, "limit_bytes", (int64_t)row->sum.limit_bytes);
        json_number(json, "bytes", (int64_t)row->sum.bytes);
        json_number(json, "keys", (int64_t)row->sum.keys);
        json_number(json, "refusals", (int64_t)row->sum.refusals);
        json_number(json, "evictions", (int64_t)row->sum.evictions);
        json_bool(json, "counting", row->sum.is_counting);
        json_number(json, "nodes", row->node_count);
        json_text(json, "fullest_node", buffer_view(&row->fullest_node));
        json_real(json, "fullest_share", row->fullest_share, 4);
        json_end(json);
    }
    json_end(json);
    json_number(json, "budgets_missing_nodes", view->missing_count);
}
