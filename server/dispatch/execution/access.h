/* How dispatch checks what a session's user may do.
 *
 * Users and their rules belong to a higher layer (server/acl), so dispatch calls a hook. Most
 * sessions have a user that may do everything: they have SESSION_ACCESS_ALL, and the hook is not
 * called. Users change only while everything is parked, and then each session's access word is
 * updated.
 */
#pragma once

#include "server/command/entry.h"

struct acl;
struct command_context;
struct command_request;
struct dispatcher;
struct reply_writer;
struct session;

enum access_verdict {
    ACCESS_GRANTED, /* The others are in the order in which they are checked. */
    ACCESS_DENIED_DATABASE,
    ACCESS_DENIED_COMMAND,
    ACCESS_DENIED_KEY,
    ACCESS_DENIED_CHANNEL,
};

/* Where the command comes from; ACL LOG shows it. */
enum access_place { ACCESS_AT_TOP, ACCESS_IN_MULTI, ACCESS_IN_SCRIPT };

enum { ACCESS_PREFIXES_MAX = 8 };

/* The part of a user's rules that dispatch applies by itself: these commands are allowed on a single
 * key that begins with one of these prefixes. Every other request is left to the hook. */
struct access_grants {
    const uint64_t *commands; /* A bit for each command_table_id. */
    uint32_t prefix_count;
    struct access_prefix {
        struct bytes text;
        uint32_t excluded_flags; /* Not for a key with one of these KEY_* flags. */
    } prefixes[ACCESS_PREFIXES_MAX];
};

/* Most prefixes that don't match differ in the first byte. The key is not empty. */
static inline bool access_prefix_matches(struct bytes prefix, struct bytes key) {
    return prefix.len == 0 || (key.data[0] == prefix.data[0] && key.len >= prefix.len &&
                               memcmp(key.data, prefix.data, prefix.len) == 0);
}

/* Whether a prefix allows this access to the key. False does not mean that it is denied. */
static inline bool access_grants_allow_key(const struct access_grants *grants, struct bytes key,
                                           uint32_t key_flags) {
    if (key.len == 0) return false; // The pattern "*" does not match it.
    for (uint32_t i = 0; i < grants->prefix_count; i++) {
        const struct access_prefix *prefix = &grants->prefixes[i];
        if ((key_flags & prefix->excluded_flags) == 0 && access_prefix_matches(prefix->text, key))
            return true;
    }
    return false;
}

/* For a request with one key and one key spec. False does not mean that it is denied. */
static inline bool access_grants_allow(const struct access_grants *grants,
                                       const struct command_entry *entry, struct bytes key) {
    return access_grants_allow_key(grants, key, entry->row->keys[0].flags) &&
           (grants->commands[entry->id / 64] >> entry->id % 64 & 1) != 0;
}

struct access_request {
    const struct command *row;
    const struct bytes *argv;
    uint32_t argc;
    uint32_t command_id;     /* command_table_id of the row. */
    uint32_t db;             /* The one that is selected. */
    uint32_t database_count; /* A number that is not below this names no database. */
    enum access_place place;
    bool is_question; /* Nothing is going to run: a denial is not logged. */
    /* Unless 0: it does this (KEY_*) to any keys with the prefix, which its arguments do not name. */
    uint32_t prefix_flags;
    struct bytes prefix;
};

/* Asks for a command of this session in the database `db`: a script's may differ from the
 * session's. Cost: a test when the user may do everything. */
enum access_verdict access_check(const struct dispatcher *dispatcher, struct session *session,
                                 uint32_t db, const struct command_entry *entry,
                                 const struct bytes *argv, uint32_t argc, enum access_place place,
                                 bool is_question);

/* The same for a request of the session itself, which is run or queued. */
enum access_verdict access_check_request(const struct dispatcher *dispatcher,
                                         struct session *session,
                                         const struct command_request *request, bool is_question);

enum { ACCESS_TEXT_MAX = 512 };

/* Writes `prefix` and the reason for a verdict other than ACCESS_GRANTED to `out`, and returns it. */
const char *access_denial_text(const struct dispatcher *dispatcher, const struct session *session,
                               const struct command *row, enum access_verdict verdict,
                               const char *prefix, char out[ACCESS_TEXT_MAX]);

/* Writes the NOPERM error for such a verdict. */
void access_reply_denied(const struct dispatcher *dispatcher, const struct session *session,
                         const struct command *row, enum access_verdict verdict,
                         struct reply_writer *reply);

/* For an EXEC: whether this command of its queue may still run. Answers the error if not. */
bool access_admit_queued(const struct dispatcher *dispatcher, struct session *session,
                         const struct command_entry *entry, const struct bytes *argv,
                         uint32_t argc);

/* Whether one selector of the user allows both this command and reading every key of its database.
 * SORT BY and GET need that. */
bool context_may_read_all_keys(const struct command_context *context);

/* The same for every key with a prefix. `key_flags` is KEY_ACCESS for reading, or KEY_DELETE. */
bool context_may_use_prefix(const struct command_context *context, struct bytes prefix,
                            uint32_t key_flags);

/* Those two only ask. A handler that then fails with NOPERM gets its entry in ACL LOG from dispatch, and one
 * that fails with another error calls this. */
void context_note_denial(const struct command_context *context, struct bytes object);

/* The last error in the session's reply is that of this request, whose handler has returned. If it is
 * NOPERM, adds it to ACL LOG. `outer` is the EXEC or the script that has run the request, or NULL. */
void access_note_failure(const struct dispatcher *dispatcher, struct session *session,
                         const struct command_request *request,
                         const struct command_context *outer);
