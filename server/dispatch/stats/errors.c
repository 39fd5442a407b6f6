#include <stdio.h>

#include "server/base/mem.h"
#include "server/dispatch/stats/errors_internal.h"
#include "server/dispatch/stats/refused_clients.h"

static struct error_count *find_error(struct dispatch_worker *worker, const char *code) {
    for (uint32_t i = 0; i < worker->error_code_count; i++) {
        if (strcmp(worker->error_counts[i].code, code) == 0) return &worker->error_counts[i];
    }
    return NULL;
}

void dispatch_count_error(struct dispatch_worker *worker, const char *code) {
    worker->stats.errors++;
    struct error_count *count = find_error(worker, code);
    if (count == NULL) {
        if (worker->error_code_count == ERROR_CODE_MAX) return;
        count = &worker->error_counts[worker->error_code_count];
        *count = (struct error_count){.count = 0};
        snprintf(count->code, sizeof(count->code), "%s", code);
        // A scrape reads the list meanwhile, and must not find the entry before its code.
        __atomic_store_n(&worker->error_code_count, worker->error_code_count + 1, __ATOMIC_RELEASE);
    }
    __atomic_store_n(&count->count, count->count + 1, __ATOMIC_RELAXED);
}

/* An upper-case word, as all error codes of the server are. */
static bool is_error_code(const char *code) {
    size_t len = strspn(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-");
    return code[0] >= 'A' && code[0] <= 'Z' && code[len] == '\0';
}

void dispatch_count_script_error(struct dispatch_worker *worker, const char *code) {
    bool is_known = find_error(worker, code) != NULL;
    bool has_room = worker->error_code_count < SCRIPT_ERROR_CODE_MAX;
    dispatch_count_error(worker, is_known || (has_room && is_error_code(code)) ? code : "ERR");
}

NOINLINE void dispatch_count_new_error(struct dispatch_worker *worker, struct session *session) {
    if (!session->reply.has_new_error) return;
    dispatch_count_error(worker, session->reply.last_error);
    if (strcmp(session->reply.last_error, "CROSSSLOT") == 0)
        refused_clients_add(worker->dispatcher, session);
    session->reply.has_new_error = false;
}

const struct dispatch_failure *dispatch_last_failure(const struct dispatch_worker *worker) {
    return &worker->failure;
}

static bool failed_there_too(const struct session *session, const struct command *row) {
    return row != NULL && row->group == GROUP_SCRIPTING &&
           (row->flags & COMMAND_SKIP_MONITOR) != 0 &&
           strcmp(session->reply.last_error, "NOSCRIPT") != 0;
}

void dispatch_note_failure(struct dispatch_worker *worker, const struct session *session,
                           const struct command *row) {
    bool is_history = session->kind == SESSION_PRIMARY || session->kind == SESSION_LOADER;
    if (LIKELY(!is_history) || failed_there_too(session, row)) return;
    worker->stats.unexpected_errors++;
    worker->failure = (struct dispatch_failure){worker->failure.count + 1, row};
}

void dispatcher_error_stats(struct dispatcher *dispatcher,
                            void (*visit)(void *arg, const char *code, uint64_t count), void *arg) {
    uint32_t worker_count = 0;
    uint32_t used = 0;
    for (struct dispatch_worker *worker = dispatcher->workers; worker != NULL;
         worker = worker->next)
        worker_count++;
    struct error_count *sums = mem_alloc_zero(worker_count * ERROR_CODE_MAX * sizeof(*sums));
    for (struct dispatch_worker *worker = dispatcher->workers; worker != NULL;
         worker = worker->next) {
        uint32_t code_count = __atomic_load_n(&worker->error_code_count, __ATOMIC_ACQUIRE);
        for (uint32_t i = 0; i < code_count; i++) {
            const struct error_count *own = &worker->error_counts[i];
            uint32_t k = 0;
            while (k < used && strcmp(sums[k].code, own->code) != 0)
                k++;
            if (k == used) memcpy(sums[used++].code, own->code, sizeof(own->code));
            sums[k].count += __atomic_load_n(&own->count, __ATOMIC_RELAXED);
        }
    }
    for (uint32_t i = 0; i < used; i++)
        visit(arg, sums[i].code, sums[i].count);
    mem_free(sums);
}
