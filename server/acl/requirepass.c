/* Keeps the option `requirepass` and the default user consistent.
 *
 * Invariant: if the option is not empty and the default user is on, that user needs a password and accepts
 * this one. Files that would violate it are refused, because it is unknown which of the two settings is the
 * newer one. A change at run time is known to be newer, so it *withdraws* the option instead. CONFIG GET then
 * shows no password. A saved line can say that it is newer, too (saved_password.c).
 */
#include "server/acl/acl_internal.h"
#include "server/acl/acl_sharing.h"
#include "server/base/compiler.h"
#include "server/base/log.h"
#include "server/base/words.h"

/* -- the default user -- */

void requirepass_apply(struct acl *acl, struct acl_user *user) {
    struct buffer rule = {0};
    struct buffer error = {0};
    buffer_append_u8(&rule, '>');
    buffer_append_bytes(&rule, buffer_view(&acl->options->password.text));
    bool is_set = rule.len > 1;
    const struct bytes rules[] = {BYTES_LITERAL("resetpass"),
                                  is_set ? buffer_view(&rule) : BYTES_LITERAL("nopass")};
    // These two rules are never refused.
    user_apply(user, acl_rules(acl), rules, ARRAY_COUNT(rules), true, &error);
    buffer_deinit(&rule);
    buffer_deinit(&error);
}

bool requirepass_conflicts(const struct acl *acl, const struct acl_user *user) {
    struct bytes password = buffer_view(&acl->options->password.text);
    // A user with `nopass` has no passwords.
    return password.len > 0 && user->is_on && user_find_password(user, password) == 0;
}

void requirepass_explain(const struct acl_user *user, const char *place, struct buffer *error) {
    buffer_append_format(error,
                         "'requirepass' conflicts with the line 'user default' in %s, which %s. "
                         "Remove that line, give both the same password, or remove 'requirepass'. ",
                         place,
                         user->needs_no_password ? "admits clients without a password (nopass)"
                                                 : "lacks that password");
}

void requirepass_follow_user(struct acl *acl) {
    struct requirepass *option = &acl->options->password;
    if (!requirepass_conflicts(acl, acl->default_user)) return;
    buffer_deinit(&option->withdrawn);
    *option = (struct requirepass){
        .withdrawn = option->text, .acl = acl, .saved_digest = acl->saved_digest};
    log_warning("The user 'default' does not have the password of 'requirepass', so that option "
                "is cleared. Update or remove it wherever it is set, for example with CONFIG "
                "REWRITE");
}

void requirepass_restore(struct acl *acl) {
    struct requirepass *option = &acl->options->password;
    if (option->withdrawn.len == 0) return;
    buffer_deinit(&option->text);
    *option = (struct requirepass){.text = option->withdrawn};
}

bool acl_is_open_despite_requirepass(const struct acl *acl) {
    return acl->options->password.withdrawn.len > 0 && acl_user_is_open(acl->default_user);
}

/* -- the option -- */

/* Setting the empty value that CONFIG GET shows for a withdrawn password changes nothing. */
static bool parse(void *out, const struct option_input *input, struct buffer *error UNUSED) {
    struct requirepass *option = out;
    const struct requirepass *current = input->current;
    buffer_append_bytes(&option->text, input->words[0]);
    if (option->text.len == 0 && input->is_live && current->withdrawn.len > 0) {
        buffer_append_bytes(&option->withdrawn, buffer_view(&current->withdrawn));
        option->acl = current->acl;
        option->saved_digest = current->saved_digest;
        option->is_replaced = current->is_replaced;
    }
    return true;
}

static void format(const void *field, struct buffer *out) {
    buffer_append_bytes(out, buffer_view(&((const struct requirepass *)field)->text));
}

/* A sentinel's rewrite does not update the ACL file, which may have no line for the default user until the users
 * are saved. Without the withdrawn password, a restart would then leave the server open. */
static bool format_line(const void *field, size_t index, struct buffer *out) {
    const struct requirepass *option = field;
    bool keeps_withdrawn = option->withdrawn.len > 0 && !option->is_replaced &&
                           acl_has_file(option->acl) &&
                           option->acl->saved_digest == option->saved_digest;
    struct bytes password = buffer_view(keeps_withdrawn ? &option->withdrawn : &option->text);
    if (index > 0 || password.len == 0) return false;
    words_append_quoted(out, password);
    return true;
}

static void deinit(void *field) {
    struct requirepass *option = field;
    buffer_deinit(&option->text);
    buffer_deinit(&option->withdrawn);
}

const struct option_ops requirepass_ops = {
    .parse = parse, .format = format, .format_line = format_line, .deinit = deinit};
