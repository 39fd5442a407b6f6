/* Where the invalidations of a client go. A load balancer may have put the client that it names with
 * REDIRECT on another node. They then pass through its listener to that node. */
#include "server/base/ledger.h"
#include "server/dispatch/session/tracking.h"
#include "server/forward/pipeline_internal.h"

bool invalidations_reach(const struct session *session, uint64_t id) {
    const struct pipeline *pipeline = session->forwarding_state;
    const struct lane *lane = pipeline == NULL ? NULL : pipeline->listening.listeners;
    while (lane != NULL && lane->notes.found_id != id)
        lane = lane->next;
    return lane != NULL;
}

bool invalidations_use(const struct lane *lane) {
    const struct session_tracking *own = lane->pipeline->session->tracking;
    return own != NULL && lane->notes.found_id != 0 && lane->notes.found_id == own->mode.redirect;
}

void invalidations_pass_on(struct pipeline *pipeline, const struct bytes *keys, uint32_t count) {
    const struct lane *lane = pipeline->listening.listeners;
    while (lane != NULL && !invalidations_use(lane))
        lane = lane->next;
    if (lane == NULL || lane->stream == NULL) {
        tracking_relay(pipeline_modules(pipeline)->dispatcher, pipeline->session, keys, count);
        return;
    }
    struct buffer text = {.account = LEDGER_CLIENTS};
    request_append(&text, keys, count);
    note_send(lane->stream,
              &(struct note){NOTE_INVALIDATE, {lane->notes.found_id}, buffer_view(&text)});
    buffer_deinit(&text);
}
