#include <string.h>

#include "server/acl/acl.h"
#include "server/audit/audit_rules_internal.h"
#include "server/base/glob.h"
#include "server/base/minmax.h"
#include "server/base/varint.h"
#include "server/command/secrets.h"

#define REDACTED "(redacted)"

/* The arguments after the command's name, and after that of its subcommand. */
struct listing {
    const struct command_context *context;
    uint32_t first;
    bool is_success;
    struct buffer *out;
};

struct audit_rule {
    const char *pattern; /* For the full name of the command. */
    enum audit_kind kind;
    void (*list)(const struct listing *listing); /* NULL: no arguments are shown. */
    /* For a command that can also just read: the first arguments that make it a change. */
    const char *changing_words[3];
};

/* One byte and one argument more than a line can hold, so that the line is marked as truncated. */
static void show(const struct listing *listing, struct bytes text) {
    if (listing->out->len <= AUDIT_LINE_BYTES)
        varint_append_bytes(listing->out,
                            bytes_of(text.data, min_u64(text.len, AUDIT_TEXT_BYTES + 1)));
}

static void show_if(const struct listing *listing, uint32_t index, bool is_safe) {
    show(listing, is_safe ? listing->context->argv[index] : BYTES_LITERAL(REDACTED));
}

static void list_all(const struct listing *listing) {
    const struct command_context *context = listing->context;
    for (uint32_t i = listing->first; listing->is_success && i < context->argc; i++)
        show_if(listing, i,
                !command_word_is_secret(NULL, context->command, context->argv, context->argc, i));
}

static void list_first(const struct listing *listing) {
    if (listing->is_success && listing->first < listing->context->argc)
        show_if(listing, listing->first, true);
}

/* -- users -- */

static bool is_user(const struct listing *listing, uint32_t index) {
    return acl_user_exists(context_modules(listing->context)->acl, listing->context->argv[index]);
}

/* Also if it stands in the place of the name, which the client has then forgotten. */
static bool is_password_rule(struct bytes word) {
    static const char marks[] = {'>', '<', '#', '!'};
    return word.len > 0 && memchr(marks, word.data[0], sizeof(marks)) != NULL;
}

static void list_user_rules(const struct listing *listing) {
    const struct command_context *context = listing->context;
    if (!listing->is_success && !is_user(listing, listing->first)) return;
    uint32_t end = listing->is_success ? context->argc : listing->first + 1;
    for (uint32_t i = listing->first; i < end; i++) {
        char redacted[] = "?" REDACTED;
        struct bytes word = context->argv[i];
        if (is_password_rule(word)) {
            redacted[0] = (char)word.data[0];
            word = bytes_of_text(redacted);
        }
        show(listing, word);
    }
}

static void list_user_names(const struct listing *listing) {
    for (uint32_t i = listing->first; i < listing->context->argc; i++)
        show_if(listing, i, is_user(listing, i) && !is_password_rule(listing->context->argv[i]));
}

/* -- options -- */

static void list_option_names(const struct listing *listing, uint32_t first, uint32_t step) {
    const struct command_context *context = listing->context;
    for (uint32_t i = first; i < context->argc; i += step) {
        const struct option *row =
            config_find_row(context_modules(context)->config, context->argv[i]);
        show(listing, bytes_of_text(row != NULL ? row->name : REDACTED));
    }
}

static void list_options(const struct listing *listing) {
    list_option_names(listing, listing->first, 2);
}

static void list_shared_options(const struct listing *listing) {
    bool is_reset = context_argument_is(listing->context, listing->first, "RESET");
    show_if(listing, listing->first, true);
    list_option_names(listing, listing->first + 1, is_reset ? 1 : 2);
}

/* SENTINEL SET name option value ..., and SENTINEL CONFIG SET option value ... */
static void list_sentinel_options(const struct listing *listing) {
    const struct command_context *context = listing->context;
    list_first(listing);
    for (uint32_t i = listing->first + 1; listing->is_success && i < context->argc;
         i += context_argument_is(context, i, "rename-command") ? 3 : 2)
        show_if(listing, i, true);
}

/* -- libraries -- */

/* The code begins with a line such as "#!lua name=mylib". */
static void list_library_name(const struct listing *listing) {
    static const char key[] = "name=";
    if (!listing->is_success) return;
    struct bytes code = listing->context->argv[listing->context->argc - 1];
    for (size_t start = 0, end = 0; end < code.len; end++) {
        if (code.data[end] > ' ') continue;
        struct bytes word = bytes_part(code, start, end - start);
        if (word.len > strlen(key) &&
            bytes_equal_text_nocase(bytes_of(word.data, strlen(key)), key))
            return show(listing, bytes_from(word, strlen(key)));
        if (code.data[end] == '\n') return;
        start = end + 1;
    }
}

/* -- the rules -- */

/* The first rule that matches counts. */
static const struct audit_rule rules[] = {
    {"acl|setuser", AUDIT_USER, .list = list_user_rules},
    {"acl|deluser", AUDIT_USER, .list = list_user_names},
    {"acl|load", AUDIT_USER, .list = NULL},
    {"acl|save", AUDIT_USER, .list = NULL},

    {"config|set", AUDIT_OPTION, .list = list_options},
    {"config|rewrite", AUDIT_OPTION, .list = NULL},
    {"cluster|config", AUDIT_OPTION, list_shared_options, {"SET", "RESET"}},
    {"ft.config|set", AUDIT_OPTION, .list = list_first},
    {"sentinel|set", AUDIT_OPTION, .list = list_sentinel_options},
    {"sentinel|config", AUDIT_OPTION, list_sentinel_options, {"SET"}},
    {"sentinel|flushconfig", AUDIT_OPTION, .list = NULL},

    {"function|load", AUDIT_FUNCTION, .list = list_library_name},
    {"function|delete", AUDIT_FUNCTION, .list = list_first},
    {"function|flush", AUDIT_FUNCTION, .list = NULL},
    {"function|restore", AUDIT_FUNCTION, .list = NULL},
    {"script|flush", AUDIT_FUNCTION, .list = NULL},

    {"ft.*create*", AUDIT_INDEX, .list = list_first},
    {"ft.*alter*", AUDIT_INDEX, .list = list_first},
    {"ft.*drop*", AUDIT_INDEX, .list = list_all},
    {"ft.*aliasadd*", AUDIT_INDEX, .list = list_all},
    {"ft.*aliasdel*", AUDIT_INDEX, .list = list_all},
    {"ft.aliasupdate", AUDIT_INDEX, .list = list_all},
    {"ft.synupdate", AUDIT_INDEX, .list = list_first},
    {"ft._restoreifnx", AUDIT_INDEX, .list = NULL},
    {"ft._replace", AUDIT_INDEX, .list = NULL},

    {"flushall", AUDIT_FLUSH, .list = list_all},
    {"flushdb", AUDIT_FLUSH, .list = list_all},
    {"swapdb", AUDIT_FLUSH, .list = list_all},
    {"cluster|flushslot", AUDIT_FLUSH, .list = list_all},
    {"*trimslots", AUDIT_FLUSH, .list = list_all},

    {"cluster|addslots*", AUDIT_CLUSTER, .list = list_all},
    {"cluster|delslots*", AUDIT_CLUSTER, .list = list_all},
    {"cluster|flushslots", AUDIT_CLUSTER, .list = list_all},
    {"cluster|setslot", AUDIT_CLUSTER, .list = list_all},
    {"cluster|migrateslots", AUDIT_CLUSTER, .list = list_all},
    {"cluster|cancelslotmigrations", AUDIT_CLUSTER, .list = list_all},
    {"cluster|migration", AUDIT_CLUSTER, list_all, {"IMPORT", "CANCEL"}},
    {"cluster|bumpepoch", AUDIT_CLUSTER, .list = list_all},
    {"cluster|set-config-epoch", AUDIT_CLUSTER, .list = list_all},
    {"cluster|meet", AUDIT_CLUSTER, .list = list_all},
    {"cluster|forget", AUDIT_CLUSTER, .list = list_all},
    {"cluster|replicate", AUDIT_CLUSTER, .list = list_all},
    {"cluster|reset", AUDIT_CLUSTER, .list = list_all},
    {"*failover", AUDIT_CLUSTER, .list = list_all},
    {"replicaof", AUDIT_CLUSTER, .list = list_all},
    {"slaveof", AUDIT_CLUSTER, .list = list_all},
    {"standby|epoch", AUDIT_CLUSTER, .list = NULL},
    {"sentinel|monitor", AUDIT_CLUSTER, .list = list_all},
    {"sentinel|remove", AUDIT_CLUSTER, .list = list_all},
    {"sentinel|reset", AUDIT_CLUSTER, .list = list_all},
    {"sentinel|pause", AUDIT_CLUSTER, .list = list_all},

    {"shutdown", AUDIT_SHUTDOWN, .list = list_all},

    {"acl|log", AUDIT_ADMIN, list_first, {"RESET"}},
    {"client|kill", AUDIT_ADMIN, .list = list_all},
    {"client|*pause", AUDIT_ADMIN, .list = list_all},
    {"config|resetstat", AUDIT_ADMIN, .list = NULL},
    {"debug", AUDIT_ADMIN, .list = list_first},
    {"sentinel|debug", AUDIT_ADMIN, .list = NULL},
    {"sentinel|simulate-failure", AUDIT_ADMIN, .list = list_all},
    {"module|*load*", AUDIT_ADMIN, .list = NULL},
    {"monitor", AUDIT_ADMIN, .list = NULL},
    {"save", AUDIT_ADMIN, .list = NULL},
    {"bgsave", AUDIT_ADMIN, .list = NULL},
    {"bgrewriteaof", AUDIT_ADMIN, .list = NULL},
    {"sync", AUDIT_ADMIN, .list = NULL},
    {"psync", AUDIT_ADMIN, .list = NULL},
};

const struct audit_rule *audit_rule_find(const struct command *row) {
    char text[96];
    struct bytes name = bytes_of(text, command_full_name(row, text, sizeof(text)));
    for (size_t i = 0; i < ARRAY_COUNT(rules); i++) {
        if (glob_matches(bytes_of_text(rules[i].pattern), name, false)) return &rules[i];
    }
    return NULL;
}

static uint32_t first_argument(const struct command *row) {
    return row->container != NULL ? 2 : 1;
}

bool audit_rule_applies(const struct audit_rule *rule, const struct command_context *context) {
    uint32_t first = first_argument(context->command);
    for (const char *const *word = rule->changing_words; *word != NULL; word++) {
        if (context_argument_is(context, first, *word)) return true;
    }
    return rule->changing_words[0] == NULL;
}

enum audit_kind audit_rule_kind(const struct audit_rule *rule) {
    return rule->kind;
}

void audit_rule_list_arguments(const struct audit_rule *rule, const struct command_context *context,
                               enum audit_outcome outcome, struct buffer *out) {
    if (rule->list == NULL) return;
    rule->list(&(struct listing){.context = context,
                                 .first = first_argument(context->command),
                                 .is_success = outcome == AUDIT_SUCCESS,
                                 .out = out});
}
