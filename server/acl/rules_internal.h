/* Users and selectors as values: rules go in, verdicts and texts come out. No sessions, no
 * files. */
#pragma once

#include "server/base/buffer.h"
#include "server/base/status.h"
#include "server/command/command.h"
#include "server/dispatch/execution/access.h"

/* A list of texts, each its own copy. */
struct text_list {
    char **items; /* Each followed by a NUL. */
    uint32_t count;
    uint32_t
        bucket_count;  /* A power of two. 0: the list is short, or a text has just been removed. */
    uint32_t *buckets; /* A hash table of indexes plus 1, with linear probing. */
};
void text_list_add(struct text_list *list, struct bytes text);
void text_list_remove(struct text_list *list, uint32_t index);
void text_list_clear(struct text_list *list);
uint32_t text_list_find(const struct text_list *list, struct bytes text); /* Its index, or count. */
bool text_list_has(const struct text_list *list, struct bytes text);
void text_list_copy(struct text_list *out, const struct text_list *list);

/* What a user may do with keys that match a pattern. */
enum { KEYS_READABLE = 1 << 0, KEYS_WRITABLE = 1 << 1 };

struct key_pattern {
    const char *pattern; /* In the selector's key_texts, at the same index. */
    uint32_t rights;     /* KEYS_* */
};

/* "+select|0": of this command, only with this first argument. */
struct first_argument {
    uint32_t command_id;
    char *argument;
};

struct selector {
    bool has_all_commands; /* "+@all", and nothing was taken away since. */
    bool has_all_keys;
    bool has_all_channels;
    uint64_t *commands;     /* A bit for each command_table_id. */
    uint32_t psync_id;      /* For COMMAND_AS_PSYNC. */
    struct text_list rules; /* The rules about commands, after the first word: */
    bool begins_with_all;   /* "+@all", or "-@all". */
    struct first_argument *first_arguments;
    uint32_t first_argument_count;
    struct key_pattern *keys;
    uint32_t key_count;
    struct text_list key_texts;
    struct text_list channels;
    bool has_all_databases;
    uint32_t *databases; /* In ascending order. */
    uint32_t database_count;
    struct access_grants grants; /* Derived: never more than selector_check grants. */
};

struct rule_set {
    const struct command_table *commands;
    bool fresh_has_all_channels; /* acl-pubsub-default */
};

void selector_init(struct selector *selector, const struct rule_set *rules);
void selector_deinit(struct selector *selector);
void selector_copy(struct selector *out, const struct selector *selector,
                   const struct rule_set *rules);

/* Users and rules are written down between blanks, so they have none themselves, and no NUL. */
bool rule_is_one_word(struct bytes rule);

/* Applies a rule about commands, keys, channels or databases. Returns NULL, or what is wrong with
 * the rule; then nothing has changed. */
const char *selector_apply(struct selector *selector, const struct rule_set *rules,
                           struct bytes rule);

/* *out_argument is the word that was denied: a key, a channel, a database that is named. */
enum access_verdict selector_check(const struct selector *selector,
                                   const struct access_request *request, uint32_t *out_argument);
bool selector_allows_channel(const struct selector *selector, struct bytes name, bool is_pattern);

void selector_describe_commands(const struct selector *selector, struct buffer *out);
void selector_describe_keys(const struct selector *selector, struct buffer *out);
/* Without "resetchannels" in front. */
void selector_describe_channels(const struct selector *selector, struct buffer *out);
/* "alldbs", "db=1,2" or nothing. */
void selector_describe_databases(const struct selector *selector, struct buffer *out);
/* All four, as rules. */
void selector_describe(const struct selector *selector, struct buffer *out);

enum { PASSWORD_HEX = 64 }; /* Of a SHA-256. */

struct acl_user {
    char *name;
    size_t name_len; /* A name has no NUL and no blanks; it may be empty. */
    bool is_on;
    bool needs_no_password;
    bool may_do_everything;     /* Derived: one of the selectors allows everything. */
    struct text_list passwords; /* Hex digits. */
    struct selector root;
    struct selector *selectors; /* Those in parentheses. */
    uint32_t selector_count;
    size_t rules_len;               /* Length of user_describe when rules were last applied, */
    size_t rules_count;             /* its number of words, */
    uint64_t rules_digest;          /* and its checksum. */
    struct user_counters *counters; /* By worker (user_stats.c). NULL until the first login. */
    uint16_t share;                 /* base/fair_shares.h */
    /* Workers change these atomically (user_connections.c). */
    struct user_connections {
        uint64_t count;
        uint64_t rejected;
    } connections;
};

/* A user that is off, has no password and may do nothing. */
struct acl_user *user_create(struct bytes name, const struct rule_set *rules);
void user_destroy(struct acl_user *user);
/* A copy of another's contents in place of its own; the names stay. */
void user_assign(struct acl_user *user, const struct acl_user *other, const struct rule_set *rules);
/* Takes the other's contents, and destroys the rest of it. */
void user_take(struct acl_user *user, struct acl_user *other);

void user_hash_password(struct bytes password, char out[PASSWORD_HEX + 1]);

bool user_name_is_valid(struct bytes name);

/* Applies rules from left to right. On failure `error` gets the reason, worded as in ACL SETUSER's
 * error after "ERR ", or with `is_plain` for a log: with the wrong word, unless that may be a
 * password. The user is then half changed, so apply to a copy. */
bool user_apply(struct acl_user *user, const struct rule_set *rules, const struct bytes *words,
                uint32_t count, bool is_plain, struct buffer *error);

/* Takes the same time whichever passwords there are and whatever they begin with. */
/* Returns the password's tag: the start of its hash, never 0. 0: it is not one of the user's. */
uint64_t user_find_password(const struct acl_user *user, struct bytes password);
uint64_t user_password_tag(struct bytes password); /* The tag that it would have. */
bool user_has_password_tag(const struct acl_user *user, uint64_t tag);

enum access_verdict user_check(const struct acl_user *user, const struct access_request *request,
                               uint32_t *out_argument);
bool user_allows_channel(const struct acl_user *user, struct bytes name, bool is_pattern);

/* "user name on ... +@all", as ACL LIST and files have it. */
void user_describe(const struct acl_user *user, struct buffer *out);
/* Whether that text is the same for both. */
bool user_has_same_rules(const struct acl_user *user, const struct acl_user *other);
