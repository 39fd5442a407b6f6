#include "server/base/mem_copy.h"

static _Thread_local struct {
    void (*copy)(void *arg, uint8_t *to, struct bytes from);
    void *arg;
} diversion;

void mem_copy_divert(void (*copy)(void *arg, uint8_t *to, struct bytes from), void *arg) {
    diversion.copy = copy;
    diversion.arg = arg;
}

NOINLINE void mem_copy_long(uint8_t *to, struct bytes from) {
    if (diversion.copy != NULL) return diversion.copy(diversion.arg, to, from);
    memcpy(to, from.data, from.len);
}
