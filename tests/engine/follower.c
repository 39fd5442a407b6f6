#include "tests/engine/follower.h"

#include <stdio.h>
#include <stdlib.h>

static void fail(void *arg UNUSED, const struct replay_failure *failure) {
    fprintf(stderr, "%s: %.*s\n", failure->row->name, BYTES_PRINTED(failure->error));
    abort();
}

void follower_init(struct follower *follower, struct engine *engine, enum session_kind kind,
                   uint32_t threads) {
    *follower = (struct follower){.engine = engine};
    session_init(&follower->session, 0, &follower->out);
    session_trust(&follower->session);
    follower->session.kind = (uint8_t)kind;
    follower->session.reply.is_muted = true;
    dispatcher_set_admission(engine->modules.dispatcher, ADMISSION_REPLICA,
                             kind == SESSION_PRIMARY);
    if (threads > 0)
        follower->replay = replay_create(&(struct replay_options){.worker = engine->workers[0],
                                                                  .session = &follower->session,
                                                                  .thread_count = threads,
                                                                  .failed = fail});
}

void follower_deinit(struct follower *follower) {
    replay_destroy(follower->replay);
    session_deinit(&follower->session);
    buffer_deinit(&follower->out);
    request_deinit(&follower->request);
}

struct bytes follower_step(struct follower *follower, struct bytes stream, size_t max_bytes) {
    const struct request_limits limits = {.bulk_max = UINT32_MAX, .is_authenticated = true};
    struct dispatch_worker *worker = follower->engine->workers[0];
    struct request *request = &follower->request;
    size_t at = 0;
    do {
        size_t len = 0;
        size_t need = 0;
        ASSERT(request_parse(request, bytes_from(stream, at), &limits, &len, &need) ==
               REQUEST_COMPLETE);
        at += len;
        follower->session.stream = bytes_of(stream.data, at);
        ASSERT(dispatch_run(worker, &follower->session, request->argv, request->argc) ==
               DISPATCH_DONE);
    } while (follower->session.transaction != NULL);
    ASSERT(dispatch_last_failure(worker)->count == 0);
    stream = bytes_from(stream, at);
    if (follower->replay == NULL) return stream;
    struct bytes input = bytes_of(stream.data, stream.len < max_bytes ? stream.len : max_bytes);
    return bytes_from(stream, replay_run(follower->replay, input).used_bytes);
}
