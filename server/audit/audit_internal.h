/* Shared by the files of this folder. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <sys/types.h>

#include "server/audit/audit_floods_internal.h"
#include "server/audit/audit_log.h"
#include "server/audit/audit_writer_internal.h"
#include "server/dispatch/audit_hooks.h"

struct audit_options {
    char *file;     /* audit-log-file */
    uint32_t kinds; /* audit-log-events: a bit for each enum audit_kind. */
};

struct audit_log {
    const struct command_modules *modules;
    const struct audit_rule **rules; /* By command_table_id. */
    struct audit_writer *writer;
    pid_t pid; /* The script debugger's copy of the process must record nothing. */
    _Atomic bool is_exiting;
    _Atomic uint64_t summarized_count;

    /* The options that are in force. They change in the exclusive section. */
    _Atomic uint32_t kinds; /* 0 without a file. */
    _Atomic bool is_on;
    char *file;
    bool must_reopen; /* The option has been set, perhaps to the same path. */

    pthread_mutex_t lock; /* For the rest. It also keeps the lines in the order of their times. */
    struct audit_floods floods;
    uint64_t summarized_ms;
};

/* -- audit_log.c -- */

static inline bool audit_log_wants(const struct audit_log *log, enum audit_kind kind) {
    return log != NULL && (log->kinds >> kind & 1) != 0;
}

/* As audit_log_add, for any kind. */
void audit_log_write(struct audit_log *log, const struct audit_event *event);
/* Writes the summaries of floods and the line about lost lines, once a second. UINT64_MAX: for the last
 * time. */
void audit_log_summarize(struct audit_log *log, uint64_t now_ms);
/* Records a change of audit-log-events that no client of this node has made. */
void audit_log_note_new_kinds(struct audit_log *log);
/* Puts changed options in force. Call it in the exclusive section. */
void audit_log_follow_options(struct audit_log *log);

/* -- audit_commands.c -- */

extern const struct audit_hooks audit_hooks;

struct acl_event;
void audit_note_access(void *log, const struct acl_event *event);
