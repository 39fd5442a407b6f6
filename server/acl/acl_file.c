/* Users in files: the `user` lines of the configuration, and the file of ACL LOAD and ACL SAVE. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/acl/acl_internal.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/text.h"
#include "server/base/words.h"
#include "server/config/file_writer.h"
#include "server/dispatch/modules.h"

static const char duplicate_text[] =
    "Duplicate user found. A user can only be defined once in config files";

static struct bytes name_of(const struct acl_user *user) {
    return bytes_of(user->name, user->name_len);
}

/* Users that were read, before they replace the others. */
struct loaded {
    struct acl_user **users;
    uint32_t count;
    uint32_t cap;
    struct name_set names;
    const struct acl_user *default_user; /* NULL: it has no line. */
    bool supersedes_requirepass;
};

static void loaded_take(struct loaded *loaded, struct acl_user *user) {
    if (loaded->count == loaded->cap) {
        loaded->cap = loaded->cap * 2 + 8;
        loaded->users = mem_realloc(loaded->users, loaded->cap * sizeof(struct acl_user *));
    }
    loaded->users[loaded->count++] = user;
}

static void loaded_deinit(struct loaded *loaded) {
    for (uint32_t i = 0; i < loaded->count; i++)
        user_destroy(loaded->users[i]);
    mem_free(loaded->users);
    name_set_clear(&loaded->names);
}

static int compare_users(const void *a, const void *b) {
    return bytes_compare(name_of(*(struct acl_user *const *)a),
                         name_of(*(struct acl_user *const *)b));
}

/* Takes the user that these rules have described. */
static void loaded_take_line(const struct acl *acl, struct loaded *loaded, struct acl_user *user,
                             const struct bytes *rules, size_t count) {
    loaded_take(loaded, user);
    if (!bytes_equal_text(name_of(user), "default")) return;
    char hash[PASSWORD_HEX + 1];
    user_hash_password(buffer_view(&acl->options->password.text), hash);
    loaded->default_user = user;
    loaded->supersedes_requirepass = saved_password_is_superseded(user, rules, count, hash);
}

/* Checks the default user's line against requirepass. `place` names the source of the lines. */
static bool check_default(const struct acl *acl, const struct loaded *loaded, const char *place,
                          struct buffer *error) {
    const struct acl_user *user = loaded->default_user;
    if (user == NULL || loaded->supersedes_requirepass || !requirepass_conflicts(acl, user))
        return true;
    requirepass_explain(user, place, error);
    return false;
}

/* A protected server becomes open only if the file says so explicitly. */
static bool check_protection(const struct acl *acl, const struct loaded *loaded,
                             struct buffer *error) {
    const struct requirepass *option = &acl->options->password;
    if (loaded->default_user != NULL || acl_user_is_open(acl->default_user) ||
        option->text.len > 0 || option->withdrawn.len > 0)
        return true;
    buffer_append_format(
        error,
        "%s has no line for the user 'default', so loading it would admit clients without a "
        "password. Add that line, with 'nopass' if this is intended. ",
        acl->options->file);
    return false;
}

/* As ACL DELUSER for users that were not read, and as ACL SETUSER for the others. If `default` was not
 * read, it gets all permissions and the password of requirepass. */
static void replace_users(struct acl *acl, struct loaded *loaded, const struct session *me) {
    if (name_set_add(&loaded->names, name_of(acl->default_user))) {
        struct acl_user *user = acl_create_default(acl);
        requirepass_restore(acl);
        requirepass_apply(acl, user);
        loaded_take(loaded, user);
    }
    qsort(loaded->users, loaded->count, sizeof(struct acl_user *), compare_users);
    acl_replace_take(acl, loaded->users, loaded->count, me);
    saved_password_follow_user(acl, true);
    *loaded = (struct loaded){.names = loaded->names};
}

/* -- lines of the configuration -- */

void acl_clear_declared(struct acl *acl) {
    text_list_clear(&acl->declared);
    name_set_clear(&acl->declared_names);
}

/* A user made of a line, or NULL and why there is none. */
static struct acl_user *user_of_line(struct acl *acl, const struct bytes *words, size_t count,
                                     struct buffer *error) {
    if (!user_name_is_valid(words[0])) {
        buffer_append_text(error, "Usernames can't contain spaces or null characters");
        return NULL;
    }
    struct acl_user *user = user_create(words[0], acl_rules(acl));
    if (user_apply(user, acl_rules(acl), words + 1, (uint32_t)count - 1, true, error)) return user;
    user_destroy(user);
    return NULL;
}

bool acl_line_is_current(struct acl *acl, const struct bytes *words, size_t count) {
    struct buffer error = {0};
    const struct acl_user *user = acl_find(acl, words[0]);
    struct acl_user *described = user == NULL ? NULL : user_of_line(acl, words, count, &error);
    bool is_current = described != NULL && user_has_same_rules(user, described);
    user_destroy(described);
    buffer_deinit(&error);
    return is_current;
}

static void wrap_error(struct bytes name, const struct buffer *reason, struct buffer *error) {
    buffer_append_format(error, "Error in user declaration '%.*s': %.*s",
                         (int)(name.len < 128 ? name.len : 128), (const char *)name.data,
                         (int)reason->len, (const char *)reason->data);
}

/* Checked now, so that the error names the line; kept, since a later line may say what new users
 * begin with (acl-pubsub-default). */
bool acl_declare(struct acl *acl, const struct bytes *words, size_t count, struct buffer *error) {
    if (count == 0) {
        buffer_append_text(error, "Bad directive or wrong number of arguments");
        return false;
    }
    struct buffer reason = {0};
    struct acl_user *user = user_of_line(acl, words, count, &reason);
    if (user != NULL && !name_set_add(&acl->declared_names, words[0])) {
        buffer_append_text(&reason, duplicate_text);
        user_destroy(user);
        user = NULL;
    }
    if (user == NULL) {
        wrap_error(words[0], &reason, error);
    } else {
        struct buffer line = {0};
        for (size_t i = 0; i < count; i++) {
            if (i > 0) buffer_append_u8(&line, ' ');
            words_append_quoted(&line, words[i]);
        }
        text_list_add(&acl->declared, buffer_view(&line));
        buffer_deinit(&line);
    }
    bool is_fine = user != NULL;
    user_destroy(user);
    buffer_deinit(&reason);
    return is_fine;
}

static bool take_declared(struct acl *acl, struct buffer *error) {
    struct words words = {0};
    struct buffer reason = {0};
    struct loaded loaded = {0};
    bool is_fine = true;
    for (uint32_t i = 0; i < acl->declared.count && is_fine; i++) {
        struct bytes line = bytes_of_text(acl->declared.items[i]);
        struct acl_user *user = NULL;
        if (words_split(&words, line, CONFIG_LINE_WORDS_MAX) == STATUS_OK)
            user = user_of_line(acl, words.items, words.count, &reason);
        if (user == NULL) {
            is_fine = false;
            wrap_error(words.items[0], &reason, error);
        } else {
            name_set_add(&loaded.names, name_of(user));
            loaded_take_line(acl, &loaded, user, words.items + 1, words.count - 1);
        }
    }
    is_fine = is_fine && check_default(acl, &loaded, "the configuration", error);
    if (is_fine) replace_users(acl, &loaded, NULL);
    loaded_deinit(&loaded);
    words_deinit(&words);
    buffer_deinit(&reason);
    return is_fine;
}

bool acl_start(struct acl *acl, struct buffer *error) {
    saved_password_init(acl);
    if (acl_has_file(acl)) {
        if (acl->declared.count > 0) {
            buffer_append_text(error, "Users stand in the configuration and there is an 'aclfile', "
                                      "too: declare them in one of the two places");
            return false;
        }
        return acl_load(acl, NULL, error);
    }
    if (!take_declared(acl, error)) return false;
    acl_clear_declared(acl);
    acl_note_saved(acl);
    return true;
}

bool acl_format_line(const struct acl *acl, size_t index, struct buffer *out) {
    static const char keyword[] = "user ";
    if (acl->declared.count > 0) { // Before the start there are these lines and no users.
        if (index < acl->declared.count) buffer_append_text(out, acl->declared.items[index]);
        return index < acl->declared.count;
    }
    if (acl_has_file(acl) || index >= acl->user_count) return false;
    struct buffer text = {0};
    saved_password_describe(acl, acl->users[index], &text);
    struct bytes rest = bytes_from(buffer_view(&text), sizeof(keyword) - 1);
    for (bool is_first = true; is_first || rest.len > 0; is_first = false) {
        struct bytes word = bytes_cut(&rest, ' ');
        if (!is_first) buffer_append_u8(out, ' ');
        words_append(out, word);
    }
    buffer_deinit(&text);
    return true;
}

/* -- the file -- */

struct bytes *acl_cut_line(struct bytes line, uint32_t *out_count) {
    struct bytes *words = mem_alloc((line.len / 2 + 1) * sizeof(*words));
    uint32_t count = 0;
    for (size_t at = 0; at < line.len;) {
        size_t end = at;
        while (end < line.len && !byte_is_blank(line.data[end]))
            end++;
        if (end > at) words[count++] = bytes_of(line.data + at, end - at);
        at = end + 1;
    }
    *out_count = count;
    return words;
}

static void load_line(struct acl *acl, struct loaded *loaded, struct bytes line, unsigned number,
                      struct buffer *error) {
    const char *path = acl->options->file;
    uint32_t count = 0;
    struct bytes *words = acl_cut_line(line, &count);
    struct buffer reason = {0};
    if (count == 0 || words[0].data[0] == '#') {
        // An empty line or a comment.
    } else if (bytes_equal_text(words[0], "role")) {
        buffer_append_format(error, "%s:%u defines a role, and Dunlin has no ACL roles. ", path,
                             number);
    } else if (count < 2 || !bytes_equal_text(words[0], "user")) {
        buffer_append_format(
            error, "%s:%u should start with user keyword followed by the username. ", path, number);
    } else if (!name_set_add(&loaded->names, words[1])) {
        buffer_append_format(error, "WARNING: Duplicate user '%.*s' found on line %u. ",
                             (int)(words[1].len < 128 ? words[1].len : 128),
                             (const char *)words[1].data, number);
    } else {
        struct acl_user *user = user_of_line(acl, words + 1, count - 1, &reason);
        if (user == NULL) {
            bool ends_already = reason.data[reason.len - 1] == '.';
            buffer_append_format(error, "%s:%u: %.*s%s ", path, number, (int)reason.len,
                                 (const char *)reason.data, ends_already ? "" : ".");
        } else {
            loaded_take_line(acl, loaded, user, words + 2, count - 2);
        }
    }
    buffer_deinit(&reason);
    mem_free(words);
}

static void load_lines(struct acl *acl, struct loaded *loaded, struct bytes text,
                       struct buffer *error) {
    struct text_splitter splitter = {.syntax = TEXT_PLAIN};
    struct bytes line;
    for (unsigned number = 1; text_take_line(&splitter, &text, true, &line); number++) {
        const char *unreadable = text_encoding_error(line);
        if (unreadable != NULL) {
            buffer_append_format(error, "%s:%u: %s. ", acl->options->file, number, unreadable);
            return;
        }
        load_line(acl, loaded, line, number, error);
    }
}

struct acl_user *acl_parse_default(struct acl *acl, struct bytes text, struct bytes *out_line) {
    struct text_splitter splitter = {.syntax = TEXT_PLAIN};
    while (text_take_line(&splitter, &text, true, out_line)) {
        uint32_t count = 0;
        struct bytes *words = acl_cut_line(*out_line, &count);
        bool is_default = count >= 2 && bytes_equal_text(words[0], "user") &&
                          bytes_equal_text(words[1], "default");
        struct buffer error = {0};
        struct acl_user *user = is_default ? user_of_line(acl, words + 1, count - 1, &error) : NULL;
        buffer_deinit(&error);
        mem_free(words);
        if (is_default) return user;
    }
    *out_line = (struct bytes){0};
    return acl_create_default(acl);
}

bool acl_read_file(const struct acl *acl, struct buffer *out, bool *out_is_pending) {
    struct file_writer *writer = acl->modules == NULL ? NULL : acl->modules->file_writer;
    *out_is_pending = writer != NULL && file_writer_read_pending(writer, acl->options->file, out);
    return *out_is_pending || config_file_io.read(acl->options->file, out) == STATUS_OK;
}

bool acl_load(struct acl *acl, const struct session *me, struct buffer *error) {
    struct buffer text = {0};
    bool is_pending = false;
    if (!acl_read_file(acl, &text, &is_pending)) {
        buffer_append_format(error, "Error loading ACLs, opening file '%s': %s", acl->options->file,
                             strerror(errno));
        buffer_deinit(&text);
        return false;
    }
    struct loaded loaded = {0};
    size_t error_start = error->len;
    load_lines(acl, &loaded, buffer_view(&text), error);
    bool is_fine = error->len == error_start &&
                   check_default(acl, &loaded, acl->options->file, error) &&
                   check_protection(acl, &loaded, error);
    if (is_fine) {
        bool was_open = acl_user_is_open(acl->default_user);
        replace_users(acl, &loaded, me);
        if (!was_open && acl_user_is_open(acl->default_user))
            log_warning(
                "ACL LOAD has removed the last password: the user 'default' has 'nopass' in %s",
                acl->options->file);
        if (!is_pending) acl_note_saved(acl); // The save may still fail.
    } else {
        buffer_append_text(error, "WARNING: ACL errors detected, no change to the previously "
                                  "active ACL rules was performed");
    }
    loaded_deinit(&loaded);
    buffer_deinit(&text);
    return is_fine;
}

void acl_format_file(const struct acl *acl, struct buffer *out) {
    for (uint32_t i = 0; i < acl->user_count; i++) {
        saved_password_describe(acl, acl->users[i], out);
        buffer_append_u8(out, '\n');
    }
}
