/* What dispatch tells the audit log (server/audit/). Any thread that runs commands. */
#pragma once

#include "server/dispatch/modules.h"

struct audit_record;

struct audit_hooks {
    /* Before a handler. NULL: the call is not recorded. Commands of the class COMMAND_CLASS_KEYS never
     * are, so they skip these hooks. */
    struct audit_record *(*begin_command)(struct audit_log *log,
                                          const struct command_context *context);
    /* After that handler; takes the record. `will_repeat`: it had no effect, and is called again. */
    void (*end_command)(struct audit_log *log, struct audit_record *record,
                        const struct command_context *context, bool will_repeat);
    /* Takes the record of a command whose result was not known when its handler returned, and that was
     * removed from session.audit_record. */
    void (*end_late)(struct audit_log *log, struct audit_record *record, bool has_failed);
    /* The command was refused with NOAUTH. */
    void (*note_unauthenticated)(struct audit_log *log, const struct session *session,
                                 const struct command *row);
};
