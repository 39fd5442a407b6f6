#include "server/dispatch/replay/origin.h"

#include "server/dispatch/worker_internal.h"

void replay_origin_set(struct dispatcher *dispatcher, uint32_t origin) {
    atomic_store(&dispatcher->replay_origin, origin);
}

uint32_t replay_origin_get(const struct dispatcher *dispatcher) {
    return atomic_load(&dispatcher->replay_origin);
}

uint32_t replay_origin_of(const struct command_context *context) {
    uint32_t origin = replay_origin_get(context->worker->dispatcher);
    bool is_of_follower = context->session->kind == SESSION_IMPORTER && context->is_from_primary;
    bool applies = context->session->kind == SESSION_LOADER || is_of_follower ||
                   (context->session->kind == SESSION_PRIMARY && origin != REPLAY_ORIGIN_OWN_FILE);
    return applies ? origin : REPLAY_ORIGIN_UNKNOWN;
}
