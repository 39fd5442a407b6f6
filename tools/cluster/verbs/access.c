/* set-access: gives running nodes the passwords, users and cluster-secret of a configuration file.
 *
 * All nodes accept a new credential before any node uses it, and the old one goes last. Each step can
 * be repeated, so several runs may work at once and a later one completes an interrupted one. At the
 * end each node's options are read back, and the logins are tried on new connections.
 */
#include <string.h>

#include "server/base/mem.h"
#include "tools/client/interrupt.h"
#include "tools/cluster/executor/backup/node_login.h"
#include "tools/cluster/executor/nodes/connect.h"
#include "tools/cluster/executor/nodes/connection.h"
#include "tools/cluster/executor/nodes/entry.h"
#include "tools/cluster/executor/nodes/gather.h"
#include "tools/cluster/executor/plans/refusals.h"
#include "tools/cluster/executor/rollout/config_lines.h"
#include "tools/cluster/verbs/verbs.h"

/* What a node logs in to the others with. */
struct logins {
    struct node_login present;
    struct buffer present_rule; /* The ACL rule that adds the present password. */
    struct node_login next;
    bool knows_secrets; /* Redis and Valkey lack cluster-secret. */
};

struct access {
    struct executor *executor;
    struct config_lines wanted;
    struct config_lines former; /* Any number of earlier files, the newest last. */
    struct buffer password_rule;
    struct address_list addresses;
    struct client **clients; /* One for each address; NULL: not logged in. */
    struct logins *logins;   /* Likewise. */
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
        report_error(&executor->report, "[ERR] %s:%d %s.\n", address->host, address->port,
                     client_is_connected(client)
                         ? "accepts none of the passwords, or is still starting"
                         : error_describe(client_error_kind(client)));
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

/* Reports `why` unless the claim holds, and frees it. */
static bool expect(const struct access *access, size_t i, bool holds, struct buffer *why) {
    const struct address *address = &access->addresses.items[i];
    if (!holds)
        report_error(&access->executor->report, "[ERR] %s:%d: %.*s\n", address->host, address->port,
                     BYTES_PRINTED(bytes_trim(buffer_view(why))));
    buffer_deinit(why);
    return holds;
}

/* Uses a new connection, so that the tool's own keeps its user. */
static bool try_login(const struct access *access, size_t i, struct bytes user,
                      struct bytes password, struct buffer *why) {
    struct cluster_context context = *access->executor->context;
    const struct executor anonymous = {.context = &context,
                                       .address_map = access->executor->address_map};
    context.password = NULL;
    struct client *client = executor_try_connect(&anonymous, &access->addresses.items[i], why);
    bool is_accepted = client != NULL && executor_log_in(client, user, password);
    if (client != NULL && !is_accepted)
        buffer_append_format(why, "The user '%.*s' can't log in with the file's password.",
                             BYTES_PRINTED(user));
    client_destroy(client);
    return is_accepted;
}

static struct reply *copy_option(const struct access *access, size_t i, const char *name) {
    const struct bytes argv[] = {BYTES_LITERAL("CONFIG"), BYTES_LITERAL("SET"), bytes_of_text(name),
                                 config_lines_view(&access->wanted, name)};
    return executor_ask_with(access->clients[i], ARRAY_COUNT(argv), argv);
}

static bool has_password(const struct config_lines *lines, struct bytes password) {
    for (size_t i = 0; i < lines->count; i++) {
        const struct words *line = &lines->items[i];
        if ((config_line_is(line, "requirepass") || config_line_is(line, "masterauth") ||
             config_line_is(line, "primaryauth")) &&
            bytes_equal(line->items[1], password))
            return true;
    }
    return false;
}

static bool read_login(const struct access *access, size_t i) {
    struct logins *logins = &access->logins[i];
    struct buffer why = {0};
    bool is_read = node_login_read(access->clients[i], &logins->present, &why);
    buffer_append_u8(&logins->present_rule, '>');
    buffer_append_bytes(&logins->present_rule, buffer_view(&logins->present.password));
    return expect(access, i, is_read, &why);
}

/* While the old password is still valid, a run with an outdated file could undo a rotation. */
static bool expect_no_newer(const struct access *access, size_t i) {
    const struct address *address = &access->addresses.items[i];
    const struct bytes used = buffer_view(&access->logins[i].present.password);
    if (access->executor->context->options.rollout.former_path == NULL || used.len == 0 ||
        has_password(&access->wanted, used) || has_password(&access->former, used))
        return true;
    report_error(&access->executor->report,
                 "[ERR] The masterauth of %s:%d is in neither file, so they seem outdated. "
                 "Nothing was changed.\n",
                 address->host, address->port);
    return false;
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

/* A member without the secret would be cut off from the others. */
static bool expect_secret_option(const struct access *access, size_t i) {
    struct reply *reply = executor_ask(access->clients[i], "CONFIG GET cluster-secret");
    struct buffer why = {0};
    if (query_has_failed(reply)) return expect_ok(access, i, reply);
    bool knows_secrets = access->logins[i].knows_secrets = reply->count > 0;
    reply_destroy(reply);
    buffer_append_text(&why,
                       "This server has no cluster-secret. Nothing was changed. Remedy: remove "
                       "that option from the file, or replace the server with Dunlin.");
    return expect(access, i,
                  knows_secrets || config_lines_view(&access->wanted, "cluster-secret").len == 0,
                  &why);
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
    return !access->has_all || !access->logins[i].knows_secrets ||
           expect_ok(access, i, copy_option(access, i, "cluster-previous-secret"));
}

/* ---- users ---- */

/* The user's last line; NULL: there is none. */
static const struct words *find_user(const struct config_lines *lines, struct bytes name) {
    for (size_t i = lines->count; i-- > 0;) {
        if (config_line_is(&lines->items[i], "user") && bytes_equal(lines->items[i].items[1], name))
            return &lines->items[i];
    }
    return NULL;
}

static bool has_user(const struct config_lines *lines, struct bytes name) {
    return find_user(lines, name) != NULL;
}

static bool is_deleted(const struct access *access, struct bytes name) {
    return !bytes_equal_text(name, "default") && has_user(&access->former, name) &&
           !has_user(&access->wanted, name);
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

static bool drop_old_password(const struct access *access, size_t i) {
    const struct bytes rule = buffer_view(&access->password_rule);
    if (has_user(&access->wanted, BYTES_LITERAL("default"))) return true;
    // For CONFIG GET and REWRITE. Shared state refuses the option.
    reply_destroy(copy_option(access, i, "requirepass"));
    return set_user(access, i, BYTES_LITERAL("default"), BYTES_LITERAL("resetpass"), &rule, 1);
}

static bool set_users(const struct access *access, size_t i) {
    bool is_done = true;
    for (size_t k = 0; k < access->wanted.count; k++) {
        const struct words *line = &access->wanted.items[k];
        if (config_line_is(line, "user"))
            is_done &= set_user(access, i, line->items[1], BYTES_LITERAL("reset"), line->items + 2,
                                line->count - 2);
    }
    return is_done;
}

static bool delete_users(const struct access *access, size_t i) {
    bool is_done = true;
    for (size_t k = 0; k < access->former.count; k++) {
        const struct words *line = &access->former.items[k];
        const struct bytes argv[] = {BYTES_LITERAL("ACL"), BYTES_LITERAL("DELUSER"),
                                     line->items[1]};
        if (config_line_is(line, "user") && is_deleted(access, line->items[1]))
            is_done &= tell(access, i, ARRAY_COUNT(argv), argv);
    }
    return is_done;
}

/* A denial halfway would leave the nodes with different credentials. */
static bool expect_permissions(const struct access *access, size_t i) {
    struct buffer why = {0};
    return expect(access, i,
                  query_permission(access->clients[i], "CONFIG SET - -", &why) &&
                      query_permission(access->clients[i], "ACL SETUSER default ?", &why),
                  &why);
}

/* ---- the login of the nodes ---- */

/* The value in the last line with either name of the option; NULL: there is no such line. */
static const struct bytes *find_option(const struct config_lines *lines, const char *name,
                                       const char *alias) {
    for (size_t i = lines->count; i-- > 0;) {
        if (config_line_is(&lines->items[i], name) || config_line_is(&lines->items[i], alias))
            return &lines->items[i].items[1];
    }
    return NULL;
}

/* Whether the node will accept its login once it has the users of the file. */
static bool will_accept(const struct access *access, size_t i) {
    const struct bytes user = node_login_user(&access->logins[i].next);
    const struct bytes password = buffer_view(&access->logins[i].next.password);
    const struct words *line = find_user(&access->wanted, user);
    if (line != NULL) return user_rules_accept(line->items + 2, line->count - 2, password);
    if (bytes_equal_text(user, "default"))
        return bytes_equal(password, config_lines_view(&access->wanted, "requirepass"));
    struct buffer ignored = {0};
    bool accepts = !is_deleted(access, user) && try_login(access, i, user, password, &ignored);
    buffer_deinit(&ignored);
    return accepts;
}

/* If neither file has masteruser, the node may have it from elsewhere. It stays then, as long as
 * it works. */
static bool choose_login(const struct access *access, size_t i) {
    const struct bytes *user = find_option(&access->wanted, "masteruser", "primaryuser");
    struct node_login *login = &access->logins[i].next;
    struct buffer why = {0};
    buffer_append_bytes(&login->password,
                        *find_option(&access->wanted, "masterauth", "primaryauth"));
    if (user != NULL) {
        buffer_append_bytes(&login->user, *user);
    } else if (find_option(&access->former, "masteruser", "primaryuser") == NULL) {
        buffer_append_bytes(&login->user, buffer_view(&access->logins[i].present.user));
        if (!will_accept(access, i)) buffer_clear(&login->user);
    }
    buffer_append_format(&why,
                         "The nodes could not log in to each other: the user '%.*s' would refuse "
                         "the file's masterauth. Nothing was changed.",
                         BYTES_PRINTED(node_login_user(login)));
    return expect(access, i, will_accept(access, i), &why);
}

/* Gives the user that the nodes will log in with its new rules. It also accepts each password with which
 * a node logs in as that user now, until set_users drops these. */
static bool add_login(const struct access *access, size_t i) {
    const struct bytes user = node_login_user(&access->logins[i].next);
    const struct words *line = find_user(&access->wanted, user);
    if (line == NULL) return true;
    struct buffer rules = {0};
    buffer_append(&rules, line->items + 2, (line->count - 2) * sizeof(user));
    for (size_t k = 0; k < access->addresses.count; k++) {
        const struct logins *logins = &access->logins[k];
        const struct bytes rule = buffer_view(&logins->present_rule);
        if (logins->present.password.len > 0 &&
            bytes_equal(node_login_user(&logins->present), user) &&
            !user_rules_accept((const struct bytes *)rules.data, rules.len / sizeof(rule),
                               buffer_view(&logins->present.password)))
            buffer_append(&rules, &rule, sizeof(rule));
    }
    bool is_done = set_user(access, i, user, BYTES_LITERAL("reset"),
                            (const struct bytes *)rules.data, rules.len / sizeof(user));
    buffer_deinit(&rules);
    return is_done;
}

static bool expect_login(const struct access *access, size_t i) {
    const struct bytes user = node_login_user(&access->logins[i].next);
    const struct bytes argv[] = {
        BYTES_LITERAL("ACL"),   BYTES_LITERAL("DRYRUN"), user,
        BYTES_LITERAL("PSYNC"), BYTES_LITERAL("?"),      BYTES_LITERAL("-1")};
    struct buffer why = {0};
    if (!try_login(access, i, user, buffer_view(&access->logins[i].next.password), &why))
        return expect(access, i, false, &why);
    struct reply *reply = executor_ask_with(access->clients[i], ARRAY_COUNT(argv), argv);
    if (query_has_failed(reply)) return expect_ok(access, i, reply);
    buffer_append_format(&why, "Replicas could not connect: %.*s", BYTES_PRINTED(reply->text));
    bool may_replicate = bytes_equal_text(reply->text, "OK");
    reply_destroy(reply);
    return expect(access, i, may_replicate, &why);
}

/* add_password has yet to give `default` its password. That may close an open node, so no check may
 * fail between it and use_login. */
static bool expect_new_login(const struct access *access, size_t i) {
    return bytes_equal_text(node_login_user(&access->logins[i].next), "default") ||
           expect_login(access, i);
}

/* In one command, so that the node never sends one user's password for another. */
static bool use_login(const struct access *access, size_t i) {
    const struct bytes argv[] = {
        BYTES_LITERAL("CONFIG"),     BYTES_LITERAL("SET"),
        BYTES_LITERAL("masteruser"), buffer_view(&access->logins[i].next.user),
        BYTES_LITERAL("masterauth"), buffer_view(&access->logins[i].next.password),
    };
    return tell(access, i, ARRAY_COUNT(argv), argv);
}

/* ---- the outcome ---- */

static bool expect_option(const struct access *access, size_t i, const char *name,
                          struct bytes wanted) {
    struct buffer value = {0};
    struct buffer why = {0};
    bool is_read = query_option(access->clients[i], name, &value, &why) == QUERY_OK;
    bool is_set = is_read && bytes_equal(buffer_view(&value), wanted);
    if (is_read) buffer_append_format(&why, "Its %s was changed meanwhile.", name);
    buffer_deinit(&value);
    return expect(access, i, is_set, &why);
}

static bool has_name(const struct reply *names, struct bytes name) {
    for (size_t k = 0; k < names->count; k++)
        if (bytes_equal(names->items[k].text, name)) return true;
    return false;
}

static bool expect_users(const struct access *access, size_t i) {
    struct reply *names = NULL;
    struct buffer why = {0};
    if (query_list(access->clients[i], "ACL USERS", &names, &why) != QUERY_OK)
        return expect(access, i, false, &why);
    for (size_t k = 0; k < access->wanted.count; k++) {
        const struct words *line = &access->wanted.items[k];
        if (config_line_is(line, "user") && !has_name(names, line->items[1]))
            buffer_append_format(&why, "The user '%.*s' is missing. ",
                                 BYTES_PRINTED(line->items[1]));
    }
    for (size_t k = 0; k < names->count; k++)
        if (is_deleted(access, names->items[k].text))
            buffer_append_format(&why, "The user '%.*s' still exists. ",
                                 BYTES_PRINTED(names->items[k].text));
    reply_destroy(names);
    return expect(access, i, why.len == 0, &why);
}

/* The tool's connection is the one that made the changes, so this also fails after a restart. */
static bool verify(const struct access *access, size_t i) {
    const struct node_login *login = &access->logins[i].next;
    return expect_option(access, i, "masteruser", buffer_view(&login->user)) &&
           expect_option(access, i, "masterauth", buffer_view(&login->password)) &&
           (!access->logins[i].knows_secrets ||
            expect_option(access, i, "cluster-secret",
                          config_lines_view(&access->wanted, "cluster-secret"))) &&
           expect_users(access, i) && expect_login(access, i);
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

/* One node is enough, since the file may be for a newer release. False also if no node answers. */
static bool is_option_known(const struct access *access, struct bytes name) {
    const struct bytes argv[] = {BYTES_LITERAL("CONFIG"), BYTES_LITERAL("GET"), name};
    bool is_known = false;
    for (size_t i = 0; i < access->addresses.count && !is_known; i++) {
        if (access->clients[i] == NULL) continue;
        struct reply *reply = executor_ask_with(access->clients[i], ARRAY_COUNT(argv), argv);
        is_known = !query_has_failed(reply) && reply->count > 0 &&
                   bytes_equal_nocase(reply->items[0].text, name);
        reply_destroy(reply);
    }
    return is_known;
}

/* The user of a misspelt line would otherwise count as removed. */
static bool expect_known_options(const struct access *access) {
    bool has_client = false;
    for (size_t i = 0; i < access->addresses.count; i++)
        has_client |= access->clients[i] != NULL;
    for (size_t k = 0; has_client && k < access->wanted.count; k++) {
        const struct words *line = &access->wanted.items[k];
        if (config_line_is_directive(line) || is_option_known(access, line->items[0])) continue;
        report_error(&access->executor->report,
                     "[ERR] No node knows the option '%.*s', so none would start from the file. "
                     "Nothing was changed.\n",
                     BYTES_PRINTED(line->items[0]));
        return false;
    }
    return true;
}

static bool apply(struct access *access) {
    size_t count = access->addresses.count;
    access->clients = mem_alloc_zero(count * sizeof(struct client *));
    access->logins = mem_alloc_zero(count * sizeof(*access->logins));
    access->has_all = true;
    for (size_t i = 0; i < count && !interrupt_is_requested(); i++) {
        access->clients[i] = connect_node(access, &access->addresses.items[i]);
        access->has_all &= access->clients[i] != NULL;
    }
    bool is_done = on_all(access, read_login) && on_all(access, expect_no_newer) &&
                   on_all(access, expect_secret_option) && expect_known_options(access) &&
                   on_all(access, choose_login) && on_all(access, expect_permissions) &&
                   on_all(access, add_secret) && on_all(access, add_login) &&
                   on_all(access, expect_new_login) && on_all(access, add_password) &&
                   on_all(access, use_login) && on_all(access, set_users) &&
                   on_all(access, drop_old_password) && on_all(access, delete_users) &&
                   on_all(access, drop_old_secret) && on_all(access, verify) && access->has_all;
    if (is_done) report_ok(&access->executor->report, "[OK] Set on %zu nodes.\n", count);
    if (!access->has_all && !interrupt_is_requested())
        report_error(&access->executor->report, "[ERR] Some nodes were left out. Remedy: run the "
                                                "command again when all of them answer.\n");
    for (size_t i = 0; i < count; i++) {
        client_destroy(access->clients[i]);
        node_login_deinit(&access->logins[i].present);
        node_login_deinit(&access->logins[i].next);
        buffer_deinit(&access->logins[i].present_rule);
    }
    mem_free(access->logins);
    mem_free(access->clients);
    return is_done;
}

static bool expect_unique_users(const struct config_lines *lines, struct report *report) {
    for (size_t i = 0; i < lines->count; i++) {
        const struct words *line = &lines->items[i];
        if (!config_line_is(line, "user") || find_user(lines, line->items[1]) == line) continue;
        report_error(
            report,
            "[ERR] The user '%.*s' is defined twice, so no node would start from the file.\n",
            BYTES_PRINTED(line->items[1]));
        return false;
    }
    return true;
}

static bool read_files(struct access *access) {
    const struct cluster_options *options = &access->executor->context->options;
    struct report *report = &access->executor->report;
    if (options->rollout.config_path != NULL &&
        !config_lines_read(&access->wanted, bytes_of_text(options->rollout.config_path), report))
        return false;
    struct bytes password = config_lines_view(&access->wanted, "requirepass");
    const struct bytes *masterauth = find_option(&access->wanted, "masterauth", "primaryauth");
    if (password.len == 0 || masterauth == NULL || masterauth->len == 0 ||
        config_lines_view(&access->wanted, "aclfile").len > 0) {
        report_error(report, "[ERR] set-access needs --cluster-config: a file with requirepass and "
                             "masterauth, and without aclfile.\n");
        return false;
    }
    if (!expect_unique_users(&access->wanted, report)) return false;
    buffer_append_u8(&access->password_rule, '>');
    buffer_append_bytes(&access->password_rule, password);
    return options->rollout.former_path == NULL ||
           config_lines_read(&access->former, bytes_of_text(options->rollout.former_path), report);
}

static int executor_set_access(struct executor *executor, size_t count, const struct bytes *words) {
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

const struct verb verb_set_access = {
    .name = "set-access",
    .run = executor_set_access,
    .arguments = ARGUMENTS("host1:port1 ... hostN:portN (or one DNS name that resolves to all "
                           "nodes)",
                           1, ARGUMENTS_MANY),
    .changes = VERB_CHANGES_SETTINGS,
    .groups = OPTIONS_JSON | OPTIONS_CONNECTION,
    .options = VERB_OPTIONS(OPTION("--cluster-config"), OPTION("--cluster-former-config")),
    .task = VERB_TASK_ROLLOUT,
    .summary = "Applies new passwords, users and secrets to running nodes",
    .text = "Applies requirepass, masteruser, masterauth, the users and cluster-secret from\n"
            "a configuration file to the running nodes, in an order that keeps them\n"
            "connected. It then verifies the result. Name all nodes. If it is interrupted,\n"
            "run it again to complete the change.\n",
    .example = "10.0.0.1:6379 10.0.0.2:6379 10.0.0.3:6379 --cluster-config new.conf",
};
