#include "server/dispatch/replay/origin.h"

#include "server/dispatch/worker_internal.h"

void replay_origin_set(struct dispatcher *dispatcher, uint32_t origin) {
    atomic_store(&dispatcher->replay_origin, origin);
}

uint32_t replay_origin_of(const struct command_context *context) {
    uint32_t origin = atomic_load(&context->worker->dispatcher->replay_origin);
    bool applies = context->session->kind == SESSION_LOADER ||
                   (context->session->kind == SESSION_PRIMARY && origin != REPLAY_ORIGIN_OWN_FILE);
    return applies ? origin : REPLAY_ORIGIN_UNKNOWN;
}
