/* Counts the cache lines that two workers both write, as docs/internals/cache-lines.md lists them.
 *
 * All memory but the stack and the thread's own variables is write-protected. A fault notes its line
 * and opens the page for one instruction, after which the processor's trap flag closes it again.
 */
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <ucontext.h>

#include "server/base/mem.h"
#include "tests/engine/engine.h"
#include "tests/engine/pipeline.h"

enum { TRAP_FLAG = 0x100, PAGE_BYTES = 4096, LINES_MAX = 256, MAPPINGS_MAX = 256 };
enum { WARM_UP = 200, TRIES = 8, SKIPPED = 77 };

struct lines {
    uintptr_t numbers[LINES_MAX];
    int count;
};

struct mapping {
    char *begin;
    char *end;
};

static _Thread_local struct lines written;
static _Thread_local char *open_pages[4]; /* One store may span two pages. */
static _Thread_local int open_count;

static bool has_line(const struct lines *lines, uintptr_t number) {
    for (int i = 0; i < lines->count; i++) {
        if (lines->numbers[i] == number) return true;
    }
    return false;
}

static void on_fault(int signal, siginfo_t *info, void *context) {
    (void)signal;
    uintptr_t address = (uintptr_t)info->si_addr;
    char *page = (char *)info->si_addr - address % PAGE_BYTES;
    if (written.count == LINES_MAX || mprotect(page, PAGE_BYTES, PROT_READ | PROT_WRITE) != 0)
        abort();
    // One thread plays both workers, which would each have a seat.
    bool is_seat = address / CACHE_LINE == (uintptr_t)lock_seat / CACHE_LINE;
    if (!is_seat && !has_line(&written, address / CACHE_LINE))
        written.numbers[written.count++] = address / CACHE_LINE;
    open_pages[open_count++] = page;
    ((ucontext_t *)context)->uc_mcontext.gregs[REG_EFL] |= TRAP_FLAG;
}

static void on_trap(int signal, siginfo_t *info, void *context) {
    (void)signal;
    (void)info;
    while (open_count > 0)
        mprotect(open_pages[--open_count], PAGE_BYTES, PROT_READ);
    ((ucontext_t *)context)->uc_mcontext.gregs[REG_EFL] &= ~TRAP_FLAG;
}

static int find_writable(struct mapping *out) {
    FILE *maps = fopen("/proc/thread-self/maps", "re");
    ASSERT(maps != NULL);
    int count = 0;
    char line[1024];
    while (count < MAPPINGS_MAX && fgets(line, sizeof(line), maps) != NULL) {
        ASSERT(sscanf(line, "%p-%p", (void **)&out[count].begin, (void **)&out[count].end) == 2);
        count += strstr(line, " rw-p ") != NULL;
    }
    ASSERT(fclose(maps) == 0);
    return count;
}

static void protect(const struct mapping *mappings, int count, int protection) {
    for (const struct mapping *at = mappings; at < mappings + count; at++)
        ASSERT(mprotect(at->begin, (size_t)(at->end - at->begin), protection) == 0);
}

/* The lines that the worker writes for a command on one key. */
static struct lines trace(struct engine *engine, uint32_t index, struct pipeline *client,
                          const char *name, int key, const char *rest) {
    struct buffer input = {0};
    struct mapping mappings[MAPPINGS_MAX];
    struct dispatch_worker *worker = engine_begin_turn(engine, index);
    pipeline_format(&input, "%s key:%d %s", name, key, rest);
    for (int i = 0; i < WARM_UP; i++)
        pipeline_run(client, worker, buffer_view(&input));
    int count = find_writable(mappings);
    written.count = 0;
    protect(mappings, count, PROT_READ);
    pipeline_run(client, worker, buffer_view(&input));
    protect(mappings, count, PROT_READ | PROT_WRITE);
    engine_end_turn(engine, index);
    buffer_deinit(&input);
    return written;
}

/* The least of several tries, since a clock may tick or the journal need memory. */
static int count_shared(struct engine *engine, const char *name, const char *rest,
                        bool is_one_key) {
    struct pipeline clients[2];
    pipeline_init(&clients[0]);
    pipeline_init(&clients[1]);
    int least = LINES_MAX;
    for (int key = 0; key < TRIES; key++) {
        const struct lines a = trace(engine, 0, &clients[0], name, key, rest);
        const struct lines b =
            trace(engine, 1, &clients[1], name, is_one_key ? key : key + TRIES, rest);
        int shared = 0;
        for (int i = 0; i < a.count; i++)
            shared += has_line(&b, a.numbers[i]);
        if (shared < least) least = shared;
    }
    pipeline_deinit(&clients[0]);
    pipeline_deinit(&clients[1]);
    return least;
}

static bool check(struct engine *engine, const char *name, const char *rest, int of_one,
                  int of_two) {
    int one = count_shared(engine, name, rest, true);
    int two = count_shared(engine, name, rest, false);
    printf("%s: %d shared lines for one key and %d for two, expected %d and %d\n", name, one, two,
           of_one, of_two);
    return one == of_one && two == of_two;
}

static void *run(void *first_thread) {
    ASSERT(pthread_join(*(pthread_t *)first_thread, NULL) == 0); // It must not meet the protection.
    mem_count_thread();
    struct engine *engine =
        engine_create(&(struct engine_options){.hash_seed = 1, .worker_count = 2});
    bool is_fine = check(engine, "SET", "value", 2, 0);
    is_fine &= check(engine, "GET", "", 0, 0);
    journal_open_backlog(engine->modules.journal);
    journal_open_log(engine->modules.journal);
    is_fine &= check(engine, "SET", "value", 3, 1);
    is_fine &= check(engine, "GET", "", 0, 0);
    engine_destroy(engine);
    exit(is_fine ? 0 : 1);
}

int main(void) {
#ifdef DUNLIN_SANITIZED
    puts("a sanitizer writes to memory of its own");
    return SKIPPED;
#endif
    sigaction(SIGSEGV, &(struct sigaction){.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO}, NULL);
    sigaction(SIGTRAP, &(struct sigaction){.sa_sigaction = on_trap, .sa_flags = SA_SIGINFO}, NULL);
    // A thread's variables lie in its stack, and a shared mapping is not among those that get protected.
    enum { STACK_BYTES = 4 << 20 };
    void *stack =
        mmap(NULL, STACK_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    pthread_attr_t attributes;
    pthread_t thread;
    ASSERT(stack != MAP_FAILED && pthread_attr_init(&attributes) == 0);
    ASSERT(pthread_attr_setstack(&attributes, stack, STACK_BYTES) == 0);
    pthread_t *first = stack;
    *first = pthread_self();
    ASSERT(pthread_create(&thread, &attributes, run, first) == 0);
    pthread_exit(NULL);
}
