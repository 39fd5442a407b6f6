/* Replicas change their primaries, one after another, each in sync before the next one leaves. */
#include "tools/cluster/executor/shape/spread.h"

#include <string.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/mem.h"
#include "tools/client/interrupt.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/executor/nodes/facts.h"
#include "tools/cluster/executor/nodes/load.h"
#include "tools/cluster/executor/plans/run_plan.h"
#include "tools/cluster/executor/shape/joining.h"
#include "tools/cluster/plan/info_text.h"
#include "tools/cluster/plan/spread_plan.h"

#define SYNC_POLL_US 100000u
#define MIGRATION_OPTION "cluster-allow-replica-migration"

bool executor_plan_spread(struct executor *executor, struct plan *plan) {
    if (!executor_load_facts(executor)) return false;
    executor_load_machines(executor);
    for (size_t i = 0; i < executor->nodes.count; i++) {
        struct cluster_node *node = executor->nodes.items[i];
        if (!node->is_replica || !node->is_reachable || node->facts.is_link_up) continue;
        report_warning(&executor->report, "*** %s:%d is not in sync and stays where it is\n",
                       node->host, node->port);
    }
    spread_plan_replicas(&executor->nodes, plan);
    return true;
}

/* ---- replicas that move by themselves ---- */

/* A primary that lacks a replica for some seconds gets one from the servers, maybe the very one
 * that has just left it. Returns which members did so and don't now; the caller frees it. */
static bool *forbid_migration(struct executor *executor) {
    bool *is_changed = mem_alloc_zero((executor->nodes.count + 1) * sizeof(*is_changed));
    for (size_t i = 0; i < executor->nodes.count; i++) {
        const struct member *member = &executor->members[i];
        if (!member->node->is_replica || !member->node->is_reachable) continue;
        struct reply *old = executor_ask(member->client, "CONFIG GET " MIGRATION_OPTION);
        bool is_on = old != NULL && old->count == 2 && bytes_equal_text(old->items[1].text, "yes");
        reply_destroy(old);
        if (!is_on) continue;
        reply_destroy(executor_ask(member->client, "CONFIG SET " MIGRATION_OPTION " no"));
        is_changed[i] = true;
    }
    return is_changed;
}

static void allow_migration(struct executor *executor, bool *is_changed) {
    for (size_t i = 0; i < executor->nodes.count; i++) {
        if (!is_changed[i]) continue;
        struct reply *reply = executor_ask_when_loaded(executor->members[i].client,
                                                       "CONFIG SET " MIGRATION_OPTION " yes");
        if (!executor_expect_ok(executor, executor->nodes.items[i], executor->members[i].client,
                                reply)) {
            report_error(&executor->report, "[ERR] " MIGRATION_OPTION " is still off there.\n");
        }
    }
    mem_free(is_changed);
}

/* ---- the steps ---- */

/* True when the node itself says that it replicates another primary than planned. */
static bool has_other_primary(const struct step *step, struct client *client) {
    struct node_list view = {0};
    if (!executor_read_view(client, &view)) return false;
    const struct cluster_node *myself = node_list_find_myself(&view);
    bool is_other = myself != NULL && strcmp(myself->primary_id, step->other->id) != 0;
    node_list_deinit(&view);
    return is_other;
}

static bool wait_in_sync(struct executor *executor, const struct step *step) {
    struct client *client = executor_member(executor, step->node)->client;
    uint64_t patience_ms = (uint64_t)executor->context->options.wait_seconds * 1000;
    uint64_t start = clock_monotonic_ms();
    const char *why = "is not in sync yet";
    do {
        if (has_other_primary(step, client)) {
            why = "has got another primary meanwhile";
            break;
        }
        struct reply *info = executor_ask(client, "INFO replication");
        struct bytes link;
        bool is_up = info != NULL && info->kind != REPLY_ERROR &&
                     info_find(info->text, "master_link_status", &link) &&
                     bytes_equal_text(link, "up");
        if (is_up) {
            reply_destroy(info);
            return true;
        }
        if (!executor_expect_ok(executor, step->node, client, info)) return false;
        usleep(SYNC_POLL_US);
    } while (!interrupt_is_requested() &&
             (patience_ms == 0 || clock_monotonic_ms() - start < patience_ms));
    report_error(&executor->report,
                 "[ERR] Node %s:%d %s. What was done so far stays done; once all replicas are in "
                 "sync, the same command goes on from there.\n",
                 step->node->host, step->node->port, why);
    return false;
}

static bool run_steps(struct executor *executor, const struct plan *plan) {
    for (size_t i = 0; i < plan->count; i++) {
        const struct step *step = &plan->items[i];
        if (interrupt_is_requested()) return false;
        report_info(&executor->report, "%s", step->intro);
        executor_flush(executor);
        struct member *member = executor_member(executor, step->node);
        if (!executor_replicate(executor, member, step->other->id)) return false;
        if (!wait_in_sync(executor, step)) return false;
    }
    return true;
}

int executor_spread_replicas(struct executor *executor) {
    struct plan plan = {0};
    int status = CLUSTER_FAILED;
    executor_refresh(executor);
    if (!executor_plan_spread(executor, &plan)) return CLUSTER_FAILED;
    if (plan.count == 0) {
        report_ok(&executor->report, "[OK] No replica would be better off elsewhere.\n");
        status = CLUSTER_DONE;
    } else if (executor_propose(executor, &plan, NULL) == PROPOSAL_RUN) {
        bool *is_changed = forbid_migration(executor);
        if (run_steps(executor, &plan)) status = CLUSTER_DONE;
        allow_migration(executor, is_changed);
        if (status == CLUSTER_DONE) executor_settle(executor);
    }
    plan_deinit(&plan);
    return status;
}
