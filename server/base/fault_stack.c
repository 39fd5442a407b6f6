#include "server/base/fault_stack.h"

#include <signal.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

#include "server/base/compiler.h"

enum { FAULT_STACK_BYTES = 64 * 1024 };

/* The C library has cleared the thread's storage and so touched all of its pages. This gives whole
 * pages back until a fault needs them. */
static UNUSED void give_back(char *stack, size_t size) {
    uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE);
    uintptr_t first = ((uintptr_t)stack + page - 1) & ~(page - 1);
    uintptr_t end = ((uintptr_t)stack + size) & ~(page - 1);
    if (first < end) (void)madvise(stack + (first - (uintptr_t)stack), end - first, MADV_DONTNEED);
}

void fault_stack_use(void) {
#ifndef DUNLIN_SANITIZED
    // In the thread's own storage, so that it is freed with the thread.
    static _Thread_local char fault_stack[FAULT_STACK_BYTES];
    const stack_t stack = {.ss_sp = fault_stack, .ss_size = sizeof(fault_stack)};
    give_back(fault_stack, sizeof(fault_stack));
    // Without it the handler runs on the thread's own stack.
    (void)sigaltstack(&stack, NULL);
#endif
}
