#include "server/acl/acl_sharing.h"

#include "server/acl/acl_internal.h"
#include "server/base/ledger.h"
#include "server/base/log.h"
#include "server/base/mem.h"

struct acl *acl_copy(struct acl *acl) {
    struct acl *copy = mem_alloc_zero(sizeof(*copy));
    copy->options = acl->options;
    copy->rules = *acl_rules(acl);
    copy->rules_len = acl->rules_len;
    copy->user_count = acl->user_count;
    copy->users = mem_alloc(acl->user_count * sizeof(struct acl_user *));
    for (uint32_t i = 0; i < acl->user_count; i++) {
        const struct acl_user *user = acl->users[i];
        copy->users[i] = user_create(bytes_of(user->name, user->name_len), &copy->rules);
        user_assign(copy->users[i], user, &copy->rules);
        copy->users[i]->rules_len = user->rules_len;
        if (user == acl->default_user) copy->default_user = copy->users[i];
    }
    return copy;
}

void acl_destroy_copy(struct acl *copy) {
    for (uint32_t i = 0; i < copy->user_count; i++)
        user_destroy(copy->users[i]);
    mem_free(copy->users);
    mem_free(copy);
}

void acl_session_copy_user(struct acl *acl, struct session *session) {
    enum ledger_account previous = ledger_enter(LEDGER_CLIENTS);
    struct acl_user *copy =
        user_create(bytes_of(session->user->name, session->user->name_len), &acl->rules);
    user_assign(copy, session->user, &acl->rules);
    ledger_leave(previous);
    session->user = copy;
    if (session->grants != NULL) session->grants = &copy->root.grants;
}

void acl_session_free_user(struct session *session) {
    enum ledger_account previous = ledger_enter(LEDGER_CLIENTS);
    user_destroy((struct acl_user *)session->user);
    ledger_leave(previous);
    session->user = NULL;
    session->grants = NULL;
}

uint32_t acl_user_count(const struct acl *acl) {
    return acl->user_count;
}

struct bytes acl_describe_user(const struct acl *acl, uint32_t index, struct buffer *rules) {
    const struct acl_user *user = acl->users[index];
    struct buffer line = {0};
    user_describe(user, &line);
    buffer_append_bytes(rules, bytes_from(buffer_view(&line), strlen("user  ") + user->name_len));
    buffer_deinit(&line);
    return bytes_of(user->name, user->name_len);
}

void acl_session_recheck(const struct acl *acl, struct session *session) {
    if (session->user == NULL || session->close_now || session->close_after_reply) return;
    if (session->user == acl->default_user || !session->user->is_on)
        acl_session_begin(acl, session);
}

/* The text names the channels, so this node's acl-pubsub-default has no part in it. */
static struct acl_user *user_of_text(const struct acl *acl, struct bytes name, struct bytes text) {
    const struct rule_set rules = {.commands = acl->rules.commands};
    struct buffer error = {0};
    uint32_t count = 0;
    struct bytes *words = acl_cut_line(text, &count);
    struct acl_user *user = user_create(name, &rules);
    if (!user_apply(user, &rules, words, count, true, &error)) {
        log_warning("The shared user '%.64s' is switched off on this node: %.*s", user->name,
                    BYTES_PRINTED(buffer_view(&error)));
        user_destroy(user);
        user = user_create(name, &rules);
    }
    buffer_deinit(&error);
    mem_free(words);
    return user;
}

void acl_adopt_users(struct acl *acl, const struct bytes *names, const struct bytes *rules,
                     uint32_t count, const struct session *me) {
    const struct bytes default_name = BYTES_LITERAL("default");
    struct acl_user **users = mem_alloc((count + 1) * sizeof(struct acl_user *));
    uint32_t taken = 0;
    uint32_t at = 0;
    for (; at < count && bytes_compare(names[at], default_name) < 0; at++)
        users[taken++] = user_of_text(acl, names[at], rules[at]);
    if (at == count || !bytes_equal(names[at], default_name))
        users[taken++] = user_of_text(acl, default_name, BYTES_LITERAL("off"));
    for (; at < count; at++)
        users[taken++] = user_of_text(acl, names[at], rules[at]);
    acl_replace_take(acl, users, taken, me);
}
