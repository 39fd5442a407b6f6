/* set-access: gives running nodes the passwords, users and cluster-secret of a configuration file.
 *
 * All nodes accept a new credential before any node uses it, and the old one goes last. Each step can
 * be repeated, so several runs may work at once and a later one completes an interrupted one.
 */
#include <string.h>

#include "server/base/mem.h"
#include "tools/client/interrupt.h"
#include "tools/cluster/executor/nodes/connect.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/executor/nodes/entry.h"
#include "tools/cluster/executor/nodes/gather.h"
#include "tools/cluster/executor/rollout/config_lines.h"
#include "tools/cluster/verbs/verbs.h"

struct access {
    struct executor *executor;
    struct config_lines wanted;
    struct config_lines former; /* Any number of earlier files, the newest last. */
    struct buffer password_rule;
    struct address_list addresses;
    struct client **clients; /* One for each address; NULL: not logged in. */
    bool has_all;            /* None of them is NULL. */
};

/* ---- connections ---- */

static bool log_in(struct client *client, const struct config_lines *lines) {
    for (size_t i = lines->count; i-- > 0;) {
        const struct words *line = &lines->items[i];
        if (config_line_is(line, "requirepass") &&
            executor_log_in(client, BYTES_LITERAL(""), line->items[1]))
            return true;
    }
    return false;
}

static struct client *connect_node(const struct access *access, const struct address *address) {
    struct executor *executor = access->executor;
    struct buffer error = {0};
    struct client *client = executor_try_connect(executor, address, &error);
    if (client == NULL) {
        report_reason(&executor->report, "%.*s", BYTES_PRINTED(buffer_view(&error)));
    } else if (executor->context->password == NULL && !log_in(client, &access->wanted) &&
               !log_in(client, &access->former)) {
        report_error(&executor->report,
                     "[ERR] %s:%d accepts none of the passwords, or is still starting.\n",
                     address->host, address->port);
        client_destroy(client);
        client = NULL;
    }
    buffer_deinit(&error);
    return client;
}

/* Reports a failure, and frees the reply. */
static bool expect_ok(const struct access *access, size_t i, struct reply *reply) {
    const struct address *address = &access->addresses.items[i];
    bool is_done = reply != NULL && reply->kind != REPLY_ERROR;
    if (!is_done)
        report_error(&access->executor->report, "[ERR] %s:%d: %s\n", address->host, address->port,
                     reply != NULL ? (const char *)reply->text.data
                                   : client_error(access->clients[i]));
    reply_destroy(reply);
    return is_done;
}

static bool tell(const struct access *access, size_t i, size_t argc, const struct bytes *argv) {
    return expect_ok(access, i, executor_ask_with(access->clients[i], argc, argv));
}

static struct reply *copy_option(const struct access *access, size_t i, const char *name) {
    const struct bytes argv[] = {BYTES_LITERAL("CONFIG"), BYTES_LITERAL("SET"), bytes_of_text(name),
                                 config_lines_view(&access->wanted, name)};
    return executor_ask_with(access->clients[i], ARRAY_COUNT(argv), argv);
}

static bool has_password(const struct config_lines *lines, struct bytes password) {
    for (size_t i = 0; i < lines->count; i++) {
        const struct words *line = &lines->items[i];
        if ((config_line_is(line, "requirepass") || config_line_is(line, "masterauth")) &&
            bytes_equal(line->items[1], password))
            return true;
    }
    return false;
}

/* While the old password is still valid, a run with an outdated file could undo a rotation. */
static bool expect_no_newer(const struct access *access, size_t i) {
    const struct address *address = &access->addresses.items[i];
    if (access->executor->context->options.former_path == NULL) return true;
    struct reply *reply = executor_ask(access->clients[i], "CONFIG GET masterauth");
    if (reply == NULL || reply->count != 2) return expect_ok(access, i, reply);
    struct bytes used = reply->items[1].text;
    bool is_known =
        used.len == 0 || has_password(&access->wanted, used) || has_password(&access->former, used);
    if (!is_known)
        report_error(&access->executor->report,
                     "[ERR] The masterauth of %s:%d is in neither file, so they seem outdated. "
                     "Nothing was changed.\n",
                     address->host, address->port);
    reply_destroy(reply);
    return is_known;
}

/* ---- the bus ---- */

/* The secret that a node which can't be asked may still have. Empty: none is known. */
static struct bytes find_former_secret(const struct access *access, struct bytes wanted) {
    for (size_t i = access->former.count; i-- > 0 && !access->has_all;) {
        const struct words *line = &access->former.items[i];
        if (config_line_is(line, "cluster-secret") && !bytes_equal(line->items[1], wanted))
            return line->items[1];
    }
    return BYTES_LITERAL("");
}

static bool add_secret(const struct access *access, size_t i) {
    struct bytes wanted = config_lines_view(&access->wanted, "cluster-secret");
    struct reply *reply = executor_ask(access->clients[i], "CONFIG GET cluster-secret");
    if (reply == NULL || reply->count != 2) return expect_ok(access, i, reply);
    bool has_it = bytes_equal(reply->items[1].text, wanted);
    struct bytes previous = has_it ? find_former_secret(access, wanted) : reply->items[1].text;
    const struct bytes argv[] = {
        BYTES_LITERAL("CONFIG"),
        BYTES_LITERAL("SET"),
        BYTES_LITERAL("cluster-secret"),
        wanted,
        BYTES_LITERAL("cluster-previous-secret"),
        wanted.len > 0 ? previous : wanted,
    };
    bool is_done = (has_it && previous.len == 0) || tell(access, i, ARRAY_COUNT(argv), argv);
    reply_destroy(reply);
    return is_done;
}

/* With shared state a node lets no client in until it hears the others, so it needs its old secret. */
static bool drop_old_secret(const struct access *access, size_t i) {
    return !access->has_all ||
           expect_ok(access, i, copy_option(access, i, "cluster-previous-secret"));
}

/* ---- users ---- */

static bool has_user(const struct config_lines *lines, struct bytes name) {
    for (size_t i = 0; i < lines->count; i++) {
        if (config_line_is(&lines->items[i], "user") && bytes_equal(lines->items[i].items[1], name))
            return true;
    }
    return false;
}

/* In one command, so that no client sees the user between the first rule and the others. */
static bool set_user(const struct access *access, size_t i, struct bytes name,
                     struct bytes first_rule, const struct bytes *rules, size_t count) {
    const struct bytes head[] = {BYTES_LITERAL("ACL"), BYTES_LITERAL("SETUSER"), name, first_rule};
    struct bytes *argv = mem_alloc(sizeof(head) + count * sizeof(*argv));
    memcpy(argv, head, sizeof(head));
    if (count > 0) memcpy(argv + ARRAY_COUNT(head), rules, count * sizeof(*argv));
    bool is_done = tell(access, i, ARRAY_COUNT(head) + count, argv);
    mem_free(argv);
    return is_done;
}

static bool add_password(const struct access *access, size_t i) {
    return set_user(access, i, BYTES_LITERAL("default"), buffer_view(&access->password_rule), NULL,
                    0);
}

static bool use_password(const struct access *access, size_t i) {
    return expect_ok(access, i, copy_option(access, i, "masterauth"));
}

static bool drop_old_password(const struct access *access, size_t i) {
    const struct bytes rule = buffer_view(&access->password_rule);
    if (has_user(&access->wanted, BYTES_LITERAL("default"))) return true;
    // For CONFIG GET and REWRITE. Shared state refuses the option.
    reply_destroy(copy_option(access, i, "requirepass"));
    return set_user(access, i, BYTES_LITERAL("default"), BYTES_LITERAL("resetpass"), &rule, 1);
}

static bool set_users(const struct access *access, size_t i) {
    bool is_done = drop_old_password(access, i);
    for (size_t k = 0; k < access->wanted.count; k++) {
        const struct words *line = &access->wanted.items[k];
        if (config_line_is(line, "user"))
            is_done &= set_user(access, i, line->items[1], BYTES_LITERAL("reset"), line->items + 2,
                                line->count - 2);
    }
    for (size_t k = 0; k < access->former.count; k++) {
        const struct words *line = &access->former.items[k];
        const struct bytes argv[] = {BYTES_LITERAL("ACL"), BYTES_LITERAL("DELUSER"),
                                     line->items[1]};
        if (config_line_is(line, "user") && !bytes_equal_text(line->items[1], "default") &&
            !has_user(&access->wanted, line->items[1]))
            is_done &= tell(access, i, ARRAY_COUNT(argv), argv);
    }
    return is_done;
}

/* ---- all nodes ---- */

static bool on_all(const struct access *access,
                   bool (*step)(const struct access *access, size_t i)) {
    bool is_done = true;
    if (interrupt_is_requested()) return false;
    for (size_t i = 0; i < access->addresses.count; i++) {
        if (access->clients[i] != NULL) is_done &= step(access, i);
    }
    return is_done;
}

static bool apply(struct access *access) {
    size_t count = access->addresses.count;
    access->clients = mem_alloc_zero(count * sizeof(struct client *));
    access->has_all = true;
    for (size_t i = 0; i < count && !interrupt_is_requested(); i++) {
        access->clients[i] = connect_node(access, &access->addresses.items[i]);
        access->has_all &= access->clients[i] != NULL;
    }
    bool is_done = on_all(access, expect_no_newer) && on_all(access, add_secret) &&
                   on_all(access, add_password) && on_all(access, use_password) &&
                   on_all(access, set_users) && on_all(access, drop_old_secret) && access->has_all;
    if (is_done) report_ok(&access->executor->report, "[OK] Set on %zu nodes.\n", count);
    for (size_t i = 0; i < count; i++)
        client_destroy(access->clients[i]);
    mem_free(access->clients);
    return is_done;
}

static bool read_files(struct access *access) {
    const struct cluster_options *options = &access->executor->context->options;
    struct report *report = &access->executor->report;
    if (options->config_path != NULL &&
        !config_lines_read(&access->wanted, bytes_of_text(options->config_path), report))
        return false;
    struct bytes password = config_lines_view(&access->wanted, "requirepass");
    if (password.len == 0 || config_lines_view(&access->wanted, "masterauth").len == 0 ||
        config_lines_view(&access->wanted, "aclfile").len > 0) {
        report_error(report, "[ERR] set-access needs --cluster-config: a file with requirepass and "
                             "masterauth, and without aclfile.\n");
        return false;
    }
    buffer_append_u8(&access->password_rule, '>');
    buffer_append_bytes(&access->password_rule, password);
    return options->former_path == NULL ||
           config_lines_read(&access->former, bytes_of_text(options->former_path), report);
}

int executor_set_access(struct executor *executor, size_t count, const struct bytes *words) {
    struct access access = {.executor = executor};
    struct address *names = mem_alloc_zero(count * sizeof(*names));
    bool is_done = executor_parse_addresses(executor, count, words, names) && read_files(&access);
    if (is_done) {
        executor_resolve_all(executor, names, count, &access.addresses);
        is_done = apply(&access);
    }
    mem_free(access.addresses.items);
    buffer_deinit(&access.password_rule);
    config_lines_deinit(&access.former);
    config_lines_deinit(&access.wanted);
    mem_free(names);
    return is_done ? CLUSTER_DONE : CLUSTER_FAILED;
}
