/* MODULE: some are built in, but a library of code can't be loaded into the process. */
#include "server/admin/admin_internal.h"
#include "server/dispatch/built_in_modules.h"
#include "server/dispatch/modules.h"

void admin_module_list(struct command_context *context) {
    built_in_modules_reply(context);
}

/* LOAD, LOADEX and UNLOAD. */
void admin_module_change(struct command_context *context) {
    if (!admin_allows_module(context_modules(context)->settings.admin, context->session)) {
        reply_error(context->reply,
                    "ERR MODULE command not allowed. If the enable-module-command option is set to "
                    "\"local\", you can run it from a local connection, otherwise you need to set "
                    "this option in the configuration file, and then restart the server.");
        return;
    }
    reply_error(context->reply, "ERR This server does not load modules: what they would add has to "
                                "run beside it");
}

void admin_module_help(struct command_context *context) {
    static const char *const lines[] = {
        "LIST",
        "    The modules of Redis whose commands are built in.",
        "LOAD <path> [<arg> ...]",
        "    Refused: this server does not load modules.",
        "LOADEX <path> [CONFIG <name> <value> ...] [ARGS <arg> ...]",
        "    Refused.",
        "UNLOAD <name>",
        "    Refused.",
        NULL,
    };
    context_help(context, lines);
}
