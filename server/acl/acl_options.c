#include "server/acl/acl_internal.h"
#include "server/base/compiler.h"
#include "server/base/mem.h"

/* -- requirepass -- */

bool acl_has_file(const struct acl *acl) {
    return acl->options->file[0] != '\0';
}

static void forget_default_before(struct acl *acl) {
    user_destroy(acl->default_before);
    acl->default_before = NULL;
}

/* Restoring the old requirepass would not help: ACL SETUSER may have changed the passwords
 * since. */
static void apply_password(struct acl *acl, bool is_rollback) {
    if (is_rollback) {
        if (acl->default_before == NULL) return;
        user_take(acl->default_user, acl->default_before);
        acl->default_before = NULL;
    } else {
        forget_default_before(acl);
        acl->default_before = user_create(BYTES_LITERAL("default"), acl_rules(acl));
        user_assign(acl->default_before, acl->default_user, acl_rules(acl));
        requirepass_apply(acl, acl->default_user);
    }
    acl_refresh_sessions(acl);
}

bool acl_apply_options(void *context, struct config_change *change) {
    struct acl *acl = ((const struct command_modules *)context)->acl;
    if (config_change_has(change, "requirepass"))
        apply_password(acl, config_change_is_rollback(change));
    return true;
}

/* -- rows -- */

static bool parse_user(void *out, const struct option_input *input, struct buffer *error) {
    struct acl *acl = *(struct acl **)out;
    if (!input->is_repeated) acl_clear_declared(acl);
    return acl_declare(acl, input->words, input->word_count, error);
}

static bool format_user(const void *field, size_t index, struct buffer *out) {
    const struct acl *acl = *(struct acl *const *)field;
    return acl != NULL && acl_format_line(acl, index, out);
}

static size_t count_name_words(struct bytes first_word UNUSED) {
    return 1;
}

static bool is_user_current(const void *field, const struct bytes *words, size_t count) {
    return acl_line_is_current(*(struct acl *const *)field, words, count);
}

/* A line for the default user would conflict with a requirepass that is edited later. */
static bool is_user_implied(const void *field, struct bytes name) {
    struct acl *acl = *(struct acl *const *)field;
    if (!bytes_equal_text(name, "default") || saved_password_needs_line(acl)) return false;
    struct acl_user *implied = acl_create_default(acl);
    requirepass_apply(acl, implied);
    bool is_same = user_has_same_rules(implied, acl->default_user);
    user_destroy(implied);
    return is_same;
}

static const struct option_ops user_ops = {.parse = parse_user,
                                           .format_line = format_user,
                                           .count_name_words = count_name_words,
                                           .is_current = is_user_current,
                                           .is_implied = is_user_implied};

static const struct option_choice fresh_choices[] = {
    {"allchannels", ACL_FRESH_ALL_CHANNELS},
    {"resetchannels", ACL_FRESH_NO_CHANNELS},
    {NULL, 0},
};

const struct option acl_option_rows[] = {
    {
        .name = "requirepass",
        .field = OPTION_SPECIAL(struct acl_options, password),
        .ops = &requirepass_ops,
        .live = true,
        .secret = true,
        .doc =
            "Password of the default user, as which every new connection starts. If empty, no "
            "password is required, unless a `user` line or the ACL file sets one. The server does "
            "not start if such a line enables that user without this password, unless a save has "
            "marked the password as replaced. An ACL command that removes the password clears this "
            "option.",
    },
    {
        .name = "user",
        .field = OPTION_SPECIAL(struct acl_options, acl),
        .ops = &user_ops,
        .multi_word = true,
        .file_only = true,
        .secret = true,
        .doc =
            "Defines an ACL user with the rules of ACL SETUSER. For example, `user reader on "
            ">secret ~news:* +@read` may read the keys that begin with news:. A line for the user "
            "default must include the password of requirepass, or disable that user. Without such "
            "a "
            "line, that user has all permissions.",
    },
    {
        .name = "aclfile",
        .field = OPTION_STRING(struct acl_options, file),
        .doc =
            "File with one `user` line for each ACL user; lines that begin with # are comments. "
            "ACL LOAD reloads it, and ACL SAVE "
            "writes it. If this is set, the configuration must not contain `user` lines. "
            "Without a line for the user default, that user has all permissions and the password "
            "of requirepass.",
    },
    {
        .name = "acl-pubsub-default",
        .field = OPTION_ENUM(struct acl_options, fresh_channels),
        .range = {.initial = ACL_FRESH_NO_CHANNELS},
        .choices = fresh_choices,
        .live = true,
        .doc = "Channels that a new user may use if its rules don't mention channels: all, or "
               "none.",
    },
    {
        .name = "login-timeout",
        .field = OPTION_SECONDS(struct acl_options, login_timeout_s),
        .range = {.initial = 0, .min = 0, .max = INT32_MAX},
        .live = true,
        .doc = "Authentication timeout in seconds: a connection that needs a password and has not "
               "authenticated by then is closed, whatever else it sends. This keeps such "
               "connections from filling maxclients. 0 disables it.",
    },
    {
        .name = "user-maxclients",
        .field = OPTION_SPECIAL(struct acl_options, max_clients),
        .ops = &user_limits_ops,
        .multi_word = true,
        .live = true,
        .doc = "Maximum number of connections of each user on this node, as pairs of a name and a "
               "limit, such as `web 500 * 100`. The name `*` stands for each user that is not "
               "named, and 0 means no limit. A login beyond the limit gets a NOPERM error. The "
               "connections of other nodes do not count, and lowering a limit closes none.",
    },
    {
        .name = "acllog-max-len",
        .field = OPTION_UINT(struct acl_options, log_max),
        .range = {.initial = 128, .min = 0, .max = INT64_MAX},
        .live = true,
        .doc = "Maximum number of entries in ACL LOG, which records failed authentications and "
               "denied commands.",
    },
};
const uint32_t acl_option_count = ARRAY_COUNT(acl_option_rows);
