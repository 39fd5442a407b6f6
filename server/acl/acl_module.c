#include <stdlib.h>

#include "server/acl/acl.h"
#include "server/acl/acl_sharing.h"
#include "server/dispatch/dispatch.h"
#include "server/dispatch/module.h"

/* Where the `user` lines of the configuration are kept. */
static void prepare(struct command_modules *modules) {
    modules->acl = acl_create(modules->settings.acl, modules->commands);
}

static void release(struct command_modules *modules) {
    acl_destroy(modules->acl);
}

/* The image sets the variable. Only the server sees all its files when a shell starts it. */
static bool expect_password(struct acl *acl, struct buffer *error) {
    const char *wish = getenv("DUNLIN_NEEDS_PASSWORD");
    if (wish == NULL || wish[0] == '\0' || !acl_default_has_no_password(acl) ||
        !acl_user_is_on(acl, BYTES_LITERAL("default")))
        return true;
    buffer_append_text(error,
                       "The environment asks for a password, but the configuration leaves the user "
                       "'default' without one. Remove its 'nopass' or the empty 'requirepass', or "
                       "write 'user default on >PASSWORD ~* &* +@all' into the ACL file.");
    return false;
}

/* Creates the users from the configuration, or from the ACL file, which lies in `dir`. */
static bool create(struct command_modules *modules, struct start_error *error) {
    struct dispatch_hooks *hooks = dispatcher_hooks(modules->dispatcher);
    hooks->may_run = acl_may_run;
    hooks->user_name = acl_session_user_name;
    hooks->copy_user = acl_session_copy_user;
    hooks->free_user = acl_session_free_user;
    hooks->note_denial = acl_note_denial;
    hooks->list_readable = acl_list_readable;
    acl_serve(modules->acl, modules);
    struct buffer text = {0};
    bool is_fine = acl_start(modules->acl, &text) && expect_password(modules->acl, &text);
    if (!is_fine) bytes_to_text(buffer_view(&text), error->text, sizeof(error->text));
    buffer_deinit(&text);
    return is_fine;
}

static void reset_statistics(const struct command_modules *modules) {
    acl_reset_stats(modules->acl);
}

static const struct module_options options[] = {
    {
        .title = "Users",
        .rows = acl_option_rows,
        .count = &acl_option_count,
        .settings = MODULE_SETTINGS(acl),
        .apply = acl_apply_options,
    },
    {.rows = NULL},
};

static const struct module_metrics metrics[] = {
    {acl_metrics, MODULE_STATE(acl)},
    {.groups = NULL},
};

const struct module acl_module = {
    .name = "acl",
    .settings = MODULE_SETTINGS(acl),
    .settings_size = sizeof(struct acl_options),
    .options = options,
    .commands = (const struct command *const[]){acl_commands, NULL},
    .metrics = metrics,
    .prepare = prepare,
    .create = create,
    .release = release,
    .reset_statistics = reset_statistics,
};
