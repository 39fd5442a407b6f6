#include "tools/cluster/cluster.h"

#include <stdio.h>

#include "tools/client/interrupt.h"
#include "tools/cluster/executor/nodes/entry.h"
#include "tools/cluster/executor/output/event.h"
#include "tools/cluster/executor/output/failure.h"
#include "tools/cluster/help.h"
#include "tools/cluster/verbs/verbs.h"

const struct verb *const cluster_verbs[] = {
    &verb_create,        &verb_check,    &verb_info,
    &verb_fix,           &verb_reshard,  &verb_rebalance,
    &verb_add_node,      &verb_del_node, &verb_call,
    &verb_set_timeout,   &verb_import,   &verb_backup,
    &verb_verify_backup, &verb_restore,  &verb_archive,
    &verb_history,       &verb_compare,  &verb_ensure,
    &verb_failover,      &verb_restart,  &verb_drain,
    &verb_wait,          &verb_nodes,    &verb_slots,
    &verb_slot,          &verb_diff,     &verb_map,
    &verb_top,           &verb_config,   &verb_follow,
    &verb_switchover,    &verb_promote,  &verb_accept_loss,
    &verb_copy_back,     &verb_prepare,  &verb_reshape,
    &verb_set_access,    &verb_help,     NULL,
};

const struct verb *cluster_find_verb(struct bytes name) {
    const struct verb *const *verb = cluster_verbs;
    while (*verb != NULL && !bytes_equal_text(name, (*verb)->name))
        verb++;
    return *verb;
}

static bool has_arity(const struct verb_arguments *arguments, size_t count,
                      const struct bytes *words) {
    struct address address;
    // An address may take two words, and these verbs need more than it.
    size_t address_count = count < 2 ? 0 : address_parse_words(count, words, &address);
    if (arguments->min == 2 && arguments->max > 2 && count == 2 && address_count == 2) return false;
    // The third word of these verbs is only for such an address.
    if (arguments->min == 2 && arguments->max == 3 && count == 3 && address_count == 1)
        return false;
    return count >= arguments->min && count <= arguments->max;
}

/* Where a command takes one address, a further word is a mistake: an option without its dashes, or
 * a second cluster that the user believes to be served, too. */
static bool has_one_address(const struct verb_arguments *arguments, size_t count,
                            const struct bytes *words) {
    struct address address;
    return !arguments->is_one_node || address_parse_words(count, words, &address) == count;
}

/* The last object of --json, unless the sub-command has written one with more to say. */
static void write_result(struct executor *executor, int status) {
    struct json *json = executor->has_result ? NULL : executor_event(executor, "result");
    if (json == NULL) return;
    json_bool(json, "ok", status == CLUSTER_DONE);
    json_number(json, "status", status);
    if (executor->planned_slots > 0) {
        json_number(json, "slots_planned", (int64_t)executor->planned_slots);
        json_number(json, "slots_moved", (int64_t)executor->moved_slots);
    }
    executor_event_end(executor);
}

static int run_verb(struct executor *executor, const struct verb *verb, size_t count,
                    const struct bytes *words) {
    struct address address;
    if (!executor_prepare(executor)) return CLUSTER_FAILED;
    if (verb->run != NULL) return verb->run(executor, count, words);
    if (executor_entry_address(executor, count, words, &address) == 0) return CLUSTER_FAILED;
    return verb->run_at(executor, address);
}

int cluster_run(const struct cluster_context *context, size_t count, const struct bytes *words) {
    const struct verb *verb = cluster_find_verb(words[0]);
    bool is_own = profile_is_own(context->profile);
    if (verb == NULL) {
        fprintf(context->err, "Unknown --cluster subcommand\n");
        if (is_own) fprintf(context->err, "dunlin-cli --cluster help lists them.\n");
        return 1;
    }
    if (is_own && count == 1 && context->host != NULL && verb->arguments.is_one_node) {
        char port[16]; // The node of -h and -p.
        snprintf(port, sizeof(port), "%d", context->port);
        const struct bytes completed[] = {words[0], bytes_of_text(context->host),
                                          bytes_of_text(port)};
        return cluster_run(context, ARRAY_COUNT(completed), completed);
    }
    if (!has_arity(&verb->arguments, count - 1, words + 1)) {
        fprintf(context->err,
                "[ERR] Wrong number of arguments for specified --cluster sub command\n");
        if (is_own)
            fprintf(context->err, "Usage: dunlin-cli --cluster %s %s\n", verb->name,
                    verb->arguments.syntax);
        return 1;
    }
    if (!has_one_address(&verb->arguments, count - 1, words + 1)) {
        executor_tell_invalid_address(context);
        return 1;
    }
    bool is_dry = context->options.only_plans || context->options.balance.simulates;
    bool is_read_only = is_dry || verb->changes == VERB_CHANGES_NOTHING;
    struct write_guard guard = {0};
    struct executor executor;
    interrupt_watch();
    struct cluster_context counting = *context;
    counting.is_read_only = is_read_only;
    counting.guard = &guard;
    executor_init(&executor, &counting);
    counting.err = executor_open_errors(&executor);
    executor.op = verb->name;
    executor_bind_contract(&executor, verb->contract);
    int status = run_verb(&executor, verb, count - 1, words + 1);
    if (guard.has_refused) {
        report_error(&executor.report,
                     "[ERR] This run must not change anything, so %s was refused.\n",
                     guard.refused);
        status = CLUSTER_FAILED;
    }
    if (status == CLUSTER_DONE && !executor_verify(&executor)) status = CLUSTER_FAILED;
    if (status != CLUSTER_DONE && interrupt_status() != 0) status = interrupt_status();
    if (status == CLUSTER_FAILED) {
        executor_explain_failure(&executor, 0);
        executor_name_remedy(&executor);
    }
    write_result(&executor, status);
    executor_deinit(&executor);
    fclose(counting.err);
    return status;
}
