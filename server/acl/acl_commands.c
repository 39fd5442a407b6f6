/* ACL and its subcommands. */
#include <stdio.h>

#include "server/acl/acl_internal.h"
#include "server/base/mem.h"
#include "server/base/rng.h"
#include "server/command/command_words.h"
#include "server/dispatch/dispatch.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/session/file_save.h"

enum { PASSWORD_BITS = 256, PASSWORD_BITS_MAX = 4096, LOG_SHOWN = 10 };

enum { TEXT_COPIES = 4 }; /* A rule, its line, and the old and the new file. */

size_t acl_text_bytes(const struct acl *acl) {
    return TEXT_COPIES * (acl->rules_len + acl->default_user->rules_len);
}

static bool require_room_for_text(const struct command_context *context) {
    return context->request == NULL ||
           command_room_require(context, acl_text_bytes(context_modules(context)->acl));
}

static void reply_failure(struct command_context *context, const struct buffer *error) {
    reply_error_format(context->reply, "ERR %.*s", (int)error->len, (const char *)error->data);
}

/* -- changing users -- */

void acl_command_setuser(struct command_context *context) {
    if (dispatch_share(context)) return;
    struct acl *acl = context_modules(context)->acl;
    struct bytes name = context->argv[2];
    if (!user_name_is_valid(name)) {
        reply_error(context->reply, "ERR Usernames can't contain spaces or null characters");
        return;
    }
    struct acl_user *user = acl_find(acl, name);
    if (context->request != NULL) { // The dry run of a shared change has none, and can't wait.
        size_t len = context->request->wire.len + (user == NULL ? 0 : user->rules_len);
        if (!command_room_require(context, TEXT_COPIES * len)) return;
    }
    struct acl_user *fresh = user_create(name, acl_rules(acl));
    if (user != NULL) user_assign(fresh, user, acl_rules(acl));
    struct buffer error = {0};
    const char *problem = NULL;
    if (!user_apply(fresh, acl_rules(acl), context->argv + 3, context->argc - 3, false, &error)) {
        user_destroy(fresh);
        reply_failure(context, &error);
    } else if (!acl_has_room(acl, user, fresh, &problem)) {
        user_destroy(fresh);
        reply_error_format(context->reply, "ERR %s", problem);
    } else {
        if (user == NULL) {
            acl_add_take(acl, fresh);
        } else {
            acl_change_take(acl, user, fresh, context->session);
        }
        acl_refresh_sessions(acl);
        reply_ok(context->reply);
    }
    buffer_deinit(&error);
}

void acl_command_deluser(struct command_context *context) {
    if (dispatch_share(context)) return;
    struct acl *acl = context_modules(context)->acl;
    for (uint32_t i = 2; i < context->argc; i++) {
        if (!bytes_equal_text(context->argv[i], "default")) continue;
        reply_error(context->reply, "ERR The 'default' user cannot be removed");
        return;
    }
    uint32_t deleted = acl_delete(acl, context->argv + 2, context->argc - 2, context->session);
    acl_refresh_sessions(acl);
    reply_integer(context->reply, deleted);
}

static bool require_file(struct command_context *context) {
    if (acl_has_file(context_modules(context)->acl)) return true;
    reply_error(context->reply,
                "ERR This Redis instance is not configured to use an ACL file. You may want to "
                "specify users via the ACL SETUSER command and then issue a CONFIG REWRITE "
                "(assuming you have a Redis configuration file set) in order to store users in the "
                "Redis configuration.");
    return false;
}

void acl_command_load(struct command_context *context) {
    if (dispatch_share(context)) return;
    if (!require_file(context) || !require_room_for_text(context)) return;
    struct buffer error = {0};
    if (acl_load(context_modules(context)->acl, context->session, &error)) {
        reply_ok(context->reply);
    } else {
        reply_failure(context, &error);
    }
    buffer_deinit(&error);
}

static void reply_save_failure(struct reply_writer *reply, int error UNUSED) {
    reply_error(reply, "ERR There was an error trying to save the ACLs. Please check the server "
                       "logs for more information");
}

/* It runs beside other workers. Users can't change before it has queued the text, so the order of the
 * saves is that of the changes. */
void acl_command_save(struct command_context *context) {
    if (!require_file(context) || !require_room_for_text(context)) return;
    struct acl *acl = context_modules(context)->acl;
    struct buffer error = {0};
    if (!saved_password_allows_save(acl, &error)) {
        reply_failure(context, &error);
        buffer_deinit(&error);
        return;
    }
    struct file_save save = {
        .name = "ACL SAVE", .path = acl->options->file, .reply_failure = reply_save_failure};
    acl_format_file(acl, &save.text);
    acl_track_save(acl, &save);
    file_save_begin(context, &save);
}

/* -- showing users -- */

static void reply_described(struct reply_writer *reply, const struct selector *selector) {
    static void (*const parts[])(const struct selector *selector, struct buffer *out) = {
        selector_describe_commands, selector_describe_keys, selector_describe_channels,
        selector_describe_databases};
    static const char *const names[] = {"commands", "keys", "channels", "databases"};
    struct buffer text = {0};
    for (size_t i = 0; i < ARRAY_COUNT(parts); i++) {
        buffer_clear(&text);
        parts[i](selector, &text);
        reply_bulk_text(reply, names[i]);
        reply_bulk(reply, buffer_view(&text));
    }
    buffer_deinit(&text);
}

static void reply_flags(struct reply_writer *reply, const struct acl_user *user) {
    reply_set(reply, 1u + user->needs_no_password);
    reply_bulk_text(reply, user->is_on ? "on" : "off");
    if (user->needs_no_password) reply_bulk_text(reply, "nopass");
}

void acl_command_getuser(struct command_context *context) {
    struct reply_writer *reply = context->reply;
    const struct acl_user *user = acl_find(context_modules(context)->acl, context->argv[2]);
    if (user == NULL) {
        reply_null(reply);
        return;
    }
    if (!command_room_require(context, user->rules_len)) return;
    reply_map(reply, 7);
    reply_bulk_text(reply, "flags");
    reply_flags(reply, user);
    reply_bulk_text(reply, "passwords");
    reply_array(reply, user->passwords.count);
    for (uint32_t i = 0; i < user->passwords.count; i++)
        reply_bulk_text(reply, user->passwords.items[i]);
    reply_described(reply, &user->root);
    reply_bulk_text(reply, "selectors");
    reply_array(reply, user->selector_count);
    for (uint32_t i = 0; i < user->selector_count; i++) {
        reply_map(reply, 4);
        reply_described(reply, &user->selectors[i]);
    }
}

void acl_command_list(struct command_context *context) {
    if (!require_room_for_text(context)) return;
    const struct acl *acl = context_modules(context)->acl;
    struct buffer text = {0};
    reply_array(context->reply, acl->user_count);
    for (uint32_t i = 0; i < acl->user_count; i++) {
        buffer_clear(&text);
        user_describe(acl->users[i], &text);
        reply_bulk(context->reply, buffer_view(&text));
    }
    buffer_deinit(&text);
}

void acl_command_users(struct command_context *context) {
    const struct acl *acl = context_modules(context)->acl;
    reply_array(context->reply, acl->user_count);
    for (uint32_t i = 0; i < acl->user_count; i++)
        reply_bulk(context->reply, bytes_of(acl->users[i]->name, acl->users[i]->name_len));
}

void acl_command_whoami(struct command_context *context) {
    reply_bulk(context->reply, acl_session_user_name(context->session));
}

/* -- the rest -- */

static size_t reply_if_in(struct reply_writer *reply, const struct command *row,
                          uint32_t category) {
    if ((command_acl_categories(row) & category) == 0) return 0;
    char name[96];
    reply_bulk(reply, bytes_of(name, command_full_name(row, name, sizeof(name))));
    return 1;
}

static void reply_category(struct command_context *context, uint32_t category) {
    const struct command_table *commands = context_modules(context)->commands;
    size_t mark = reply_begin(context->reply);
    size_t count = 0;
    for (uint32_t i = 0; i < command_table_count(commands); i++) {
        const struct command *row = command_table_at(commands, i);
        count += reply_if_in(context->reply, row, category);
        for (const struct command *sub = row->subcommands; sub != NULL && sub->name != NULL; sub++)
            count += reply_if_in(context->reply, sub, category);
    }
    reply_end_array(context->reply, mark, count);
}

void acl_command_cat(struct command_context *context) {
    if (context->argc > 3) {
        context_misuse_error(context);
        return;
    }
    if (context->argc == 3) {
        uint32_t category = command_category_find(context->argv[2]);
        char name[129];
        if (category != 0) {
            reply_category(context, category);
        } else {
            reply_error_format(context->reply, "ERR Unknown category '%s'",
                               bytes_to_text(context->argv[2], name, sizeof(name)));
        }
        return;
    }
    size_t mark = reply_begin(context->reply);
    size_t count = 0;
    for (; command_category_words[count].name != NULL; count++)
        reply_bulk_text(context->reply, command_category_words[count].name);
    reply_end_array(context->reply, mark, count);
}

void acl_command_genpass(struct command_context *context) {
    int64_t bits = PASSWORD_BITS;
    if (context->argc > 3) {
        context_misuse_error(context);
        return;
    }
    if (context->argc == 3 && !context_integer(context, 2, &bits, NULL)) return;
    if (bits < 1 || bits > PASSWORD_BITS_MAX) {
        reply_error(context->reply,
                    "ERR ACL GENPASS argument must be the number of bits for the output password, "
                    "a positive number up to 4096");
        return;
    }
    static const char digits[] = "0123456789abcdef";
    uint8_t random[PASSWORD_BITS_MAX / 4];
    size_t len = (size_t)(bits + 3) / 4;
    rng_fill_from_os(random, len);
    for (size_t i = 0; i < len; i++)
        random[i] = (uint8_t)digits[random[i] % 16];
    reply_bulk(context->reply, bytes_of(random, len));
}

static void reply_dry_denial(struct command_context *context, const struct access_request *request,
                             enum access_verdict verdict, struct bytes object) {
    const char *user = (const char *)context->argv[2].data;
    int user_len = (int)context->argv[2].len;
    char name[96];
    if (verdict == ACCESS_DENIED_COMMAND) {
        command_full_name(request->row, name, sizeof(name));
        reply_bulk_format(context->reply, "User %.*s has no permissions to run the '%s' command",
                          user_len, user, name);
    } else if (verdict == ACCESS_DENIED_DATABASE) {
        reply_bulk_format(context->reply, "User %.*s has no permissions to access database %.*s",
                          user_len, user, (int)object.len, (const char *)object.data);
    } else {
        reply_bulk_format(context->reply, "User %.*s has no permissions to access the '%.*s' %s",
                          user_len, user, (int)object.len, (const char *)object.data,
                          verdict == ACCESS_DENIED_KEY ? "key" : "channel");
    }
}

void acl_command_dryrun(struct command_context *context) {
    const struct command_table *commands = context_modules(context)->commands;
    const struct bytes *argv = context->argv + 3;
    uint32_t argc = context->argc - 3;
    char text[129];
    const struct acl_user *user = acl_find(context_modules(context)->acl, context->argv[2]);
    if (user == NULL) {
        reply_error_format(context->reply, "ERR User '%s' not found",
                           bytes_to_text(context->argv[2], text, sizeof(text)));
        return;
    }
    const struct command *row = command_table_find_line(commands, argv, argc);
    if (row == NULL) {
        reply_error_format(context->reply, "ERR Command '%s' not found",
                           bytes_to_text(argv[0], text, sizeof(text)));
        return;
    }
    if (!command_arity_fits(row, argv, argc)) {
        command_full_name(row, text, sizeof(text));
        reply_error_format(context->reply, "ERR wrong number of arguments for '%s' command", text);
        return;
    }
    const struct access_request request = {
        .row = row,
        .argv = argv,
        .argc = argc,
        .command_id = command_table_id(commands, row),
        .db = context->session->db,
        .database_count = databases_count(context->databases),
        .is_question = true,
    };
    uint32_t argument = 0;
    enum access_verdict verdict = user_check(user, &request, &argument);
    if (verdict == ACCESS_GRANTED) {
        reply_ok(context->reply);
    } else {
        reply_dry_denial(context, &request, verdict, argv[argument]);
    }
}

void acl_command_log(struct command_context *context) {
    struct denial_log *log = &context_modules(context)->acl->log;
    if (context->argc > 3) {
        context_misuse_error(context);
        return;
    }
    if (context_argument_is(context, 2, "RESET")) {
        denial_log_trim(log, 0);
        reply_ok(context->reply);
        return;
    }
    int64_t max = LOG_SHOWN;
    if (context->argc == 3 && !context_integer(context, 2, &max, NULL)) return;
    denial_log_reply(log, context->reply, max < 0 ? 0 : (uint64_t)max);
}

void acl_command_help(struct command_context *context) {
    static const char *const lines[] = {
        "CAT [<category>]",
        "    The categories of commands, or the commands of one.",
        "DELUSER <username> [<username> ...]",
        "    Delete users and close their connections.",
        "DRYRUN <username> <command> [<arg> ...]",
        "    Whether the user may run this, without running it.",
        "GETUSER <username>",
        "    What is known of a user.",
        "GENPASS [<bits>]",
        "    A random password in hexadecimal digits, of 256 bits or as many as are asked for.",
        "LIST",
        "    All users with their rules, as files have them.",
        "LOAD",
        "    Read the ACL file again.",
        "LOG [<count> | RESET]",
        "    What was denied, newest first; or forget it.",
        "SAVE",
        "    Write all users to the ACL file.",
        "SETUSER <username> <rule> [<rule> ...]",
        "    Create a user, or change one.",
        "USERS",
        "    The names of all users.",
        "WHOAMI",
        "    The name of this connection's user.",
        NULL,
    };
    context_help(context, lines);
}
