/* call: the same command for all nodes at the same time. */
#include <stdio.h>
#include <unistd.h>

#include "server/base/utf8.h"
#include "tools/client/format.h"
#include "tools/client/secrets.h"
#include "tools/cluster/executor/executor.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/executor/nodes/entry.h"
#include "tools/cluster/executor/nodes/load.h"
#include "tools/cluster/executor/output/event.h"
#include "tools/cluster/verbs/verbs.h"

static bool is_addressed(const struct executor *executor, const struct cluster_node *node) {
    const struct cluster_options *options = &executor->context->options;
    if (node->is_in_handshake) return false;
    if (options->call.only_primaries && node->is_replica) return false;
    return !options->call.only_replicas || node->is_replica;
}

static bool is_called(const struct executor *executor, const struct cluster_node *node) {
    return node->is_reachable && is_addressed(executor, node);
}

static void show_command(struct executor *executor, size_t argc, const struct bytes *argv) {
    struct buffer command = {0};
    size_t shown_count = secrets_find_first(argv, argc);
    for (size_t i = 0; i < shown_count; i++) {
        if (i > 0) buffer_append_u8(&command, ' ');
        buffer_append_bytes(&command, argv[i]);
    }
    if (shown_count < argc) buffer_append_text(&command, " (redacted)");
    report_info(&executor->report, ">>> Calling %.*s\n", BYTES_PRINTED(buffer_view(&command)));
    buffer_deinit(&command);
}

/* `reply` is NULL when the connection failed. */
static void show_reply(struct executor *executor, const struct member *member,
                       const struct reply *reply) {
    struct report *report = &executor->report;
    if (executor->context->is_json) {
        executor_write_reply(executor, member, reply);
        return;
    }
    report_plain(report, "%s:%d: ", member->node->host, member->node->port);
    if (reply == NULL) {
        report_plain(report, "Failed!\n");
    } else {
        struct buffer text = {0};
        format_raw(reply, BYTES_LITERAL("\n"), &text);
        if (isatty(fileno(executor->context->out))) {
            utf8_append_printable_lines(&report->text, buffer_view(&text));
        } else {
            buffer_append_bytes(&report->text, buffer_view(&text));
        }
        buffer_deinit(&text);
        report_plain(report, "\n");
    }
    executor_flush(executor);
}

static int executor_call(struct executor *executor, size_t count, const struct bytes *words) {
    struct address address;
    size_t taken = executor_entry_address(executor, count, words, &address);
    if (taken == 0 || taken == count || !executor_load(executor, &address)) return CLUSTER_FAILED;
    size_t argc = count - taken;
    const struct bytes *argv = words + taken;
    show_command(executor, argc, argv);
    /* All nodes run the command at the same time; replies are printed in the nodes' order. */
    for (size_t i = 0; i < executor->nodes.count; i++) {
        if (!is_called(executor, executor->nodes.items[i])) continue;
        if (client_send(executor->members[i].client, argc, argv) != STATUS_OK)
            continue; /* An error shows when the reply is read. */
    }
    bool has_error = false;
    for (size_t i = 0; i < executor->nodes.count; i++) {
        const struct member *member = &executor->members[i];
        has_error |= !member->node->is_reachable && is_addressed(executor, member->node);
        if (!is_called(executor, member->node)) continue;
        struct reply *reply = NULL;
        if (client_read(member->client, &reply) != STATUS_OK) reply = NULL;
        show_reply(executor, member, reply);
        has_error |= reply == NULL || reply->kind == REPLY_ERROR;
        reply_destroy(reply);
    }
    executor->report.reason_count += has_error;
    return has_error && executor->context->errors_fail ? CLUSTER_FAILED : CLUSTER_DONE;
}

const struct verb verb_call = {
    .name = "call",
    .run = executor_call,
    .arguments = ARGUMENTS("host:port command arg arg .. arg", 2, ARGUMENTS_MANY),
    .changes = VERB_CHANGES_ANYTHING,
    .groups = OPTIONS_CLUSTER,
    .options = VERB_OPTIONS(OPTION("--cluster-only-masters"), OPTION("--cluster-only-replicas"),
                            OPTION("-x"), OPTION("-X")),
    .task = VERB_TASK_EVERY_NODE,
    .summary = "Runs a command on every node",
    .text = "Runs a command on each node and shows all replies.\n",
    .example = "10.0.0.1:6379 DBSIZE --cluster-only-masters",
};
