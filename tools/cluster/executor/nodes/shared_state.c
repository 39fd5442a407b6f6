#include "tools/cluster/executor/nodes/shared_state.h"

#include "server/base/utf8.h"
#include "tools/cluster/executor/nodes/budgets.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/executor/output/event.h"

void executor_show_difference(struct executor *executor, const struct cluster_node *node,
                              struct bytes text) {
    struct json *json = executor_event(executor, "difference");
    if (json != NULL) {
        executor_write_node(json, "node", node);
        json_text(json, "text", text);
        executor_event_end(executor);
        return;
    }
    struct buffer line = {0};
    utf8_append_printable(&line, text);
    report_warning(&executor->report, "[WARNING] Node %s:%d %.*s\n", node->host, node->port,
                   BYTES_PRINTED(buffer_view(&line)));
    buffer_deinit(&line);
}

/* Returns the number of differences. */
static size_t show_node(struct executor *executor, const struct member *member) {
    struct reply *lines = executor_ask(member->client, "CLUSTER CONFIG DIFF");
    bool is_known = lines != NULL && lines->kind == REPLY_ARRAY;
    size_t count = is_known ? lines->count : 1;
    for (size_t i = 0; i < count; i++)
        executor_show_difference(executor, member->node,
                                 is_known ? lines->items[i].text
                                          : BYTES_LITERAL("does not answer CLUSTER CONFIG DIFF"));
    reply_destroy(lines);
    return count;
}

void executor_show_differences(struct executor *executor) {
    bool is_shared = false;
    size_t count = 0;
    for (size_t i = 0; i < executor->nodes.count; i++) {
        const struct member *member = &executor->members[i];
        if (!member->node->is_reachable || !member->node->facts.shares_state) continue;
        if (!is_shared)
            report_info(&executor->report,
                        ">>> Check the shared users, libraries and options...\n");
        is_shared = true;
        count += show_node(executor, member);
    }
    if (is_shared && count == 0)
        report_ok(&executor->report, "[OK] No node differs from the shared state.\n");
    executor_compare_budgets(executor);
    executor_flush(executor);
}
