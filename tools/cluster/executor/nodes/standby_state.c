#include "tools/cluster/executor/nodes/standby_state.h"

#include "server/base/number.h"
#include "server/base/standby.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/executor/output/event.h"
#include "tools/cluster/plan/info_text.h"

static const char *const role_names[] = {
    [STANDBY_FOLLOWS] = "standby",
    [STANDBY_TAKING_OVER] = "taking-over",
    [STANDBY_HANDING_OVER] = "handing-over",
};

/* Of all primaries together. */
struct state {
    enum standby_role role;
    double lag_seconds;
    uint64_t incomplete_slots;
    uint64_t halted_slots;
};

static void add_primary(struct state *state, struct bytes info) {
    struct bytes text;
    double lag_seconds;
    if (!info_find(info, "standby_role", &text)) return;
    for (unsigned role = STANDBY_FOLLOWS; role < ARRAY_COUNT(role_names); role++)
        if (role > state->role && bytes_equal_text(text, role_names[role])) state->role = role;
    if (info_find(info, "standby_lag_seconds", &text) && number_parse_double(text, &lag_seconds) &&
        lag_seconds > state->lag_seconds)
        state->lag_seconds = lag_seconds;
    state->incomplete_slots += info_number(info, "standby_incomplete_slots");
    state->halted_slots += info_number(info, "standby_halted_slots");
}

static void describe(const struct state *state, struct report *report) {
    const char *advice = standby_undecided_advice(state->role);
    if (advice != NULL)
        return report_warning(report, "*** A switchover is undecided. %s\n", advice);
    report_plain(report,
                 "This cluster is a standby, and refuses writes. It is %.1f seconds behind its "
                 "source, and %llu slots lack a whole copy.\n",
                 state->lag_seconds, (unsigned long long)state->incomplete_slots);
    if (state->halted_slots > 0)
        report_warning(report,
                       "*** The standby has halted: its source has lost data of %llu slots, and "
                       "this may be the only copy. Choose --cluster promote, copy-back or "
                       "accept-loss.\n",
                       (unsigned long long)state->halted_slots);
}

static bool has_dunlin(const struct node_list *nodes) {
    for (size_t i = 0; i < nodes->count; i++)
        if (bytes_start_with(bytes_of_text(nodes->items[i]->facts.version), "dunlin")) return true;
    return false;
}

void executor_show_standby(struct executor *executor) {
    struct state state = {0};
    if (!has_dunlin(&executor->nodes)) return;
    struct reply **replies = executor_ask_all(executor, ASK_PRIMARIES, "INFO replication");
    for (size_t i = 0; i < executor->nodes.count; i++) {
        const struct member *member = &executor->members[i];
        if (!query_has_failed(replies[i]))
            add_primary(&state, replies[i]->text);
        else if (member->node->is_reachable && !member->node->is_replica)
            report_warning(&executor->report, "*** Can't read the standby state of %s:%d: %s\n",
                           member->node->host, member->node->port,
                           query_failure_text(member->client, replies[i]));
    }
    executor_free_replies(executor, replies);
    if (state.role == STANDBY_ACTIVE) return;
    describe(&state, &executor->report);
    executor_flush(executor);
    struct json *json = executor_event(executor, "standby");
    if (json == NULL) return;
    json_text(json, "role", bytes_of_text(role_names[state.role]));
    json_real(json, "lag_s", state.lag_seconds, 3);
    json_number(json, "incomplete_count", (int64_t)state.incomplete_slots);
    json_number(json, "halted_count", (int64_t)state.halted_slots);
    executor_event_end(executor);
}
