/* The entry's part of a watch. When the watch ends at one stream, this file takes the owner's ticket to the
 * next one, without waiting for the client's EXEC (adr/0177). */
#include <stdio.h>

#include "server/base/clock.h"
#include "server/base/number.h"
#include "server/forward/pipeline_internal.h"
#include "server/forward/stream_settings.h"

enum {
    RETRY_MS = 10,
    KEYS_MAX = 1024, /* A watch of more is not resumed. A key counts each time that it is named. */
};

static void leave_lane(struct watch *watch) {
    if (watch->lane != NULL && watch->lane->stream != NULL) lane_tell(watch->lane, STREAM_UNWATCH);
    watch->lane = NULL;
}

static void enter_lane(struct lane *lane, enum watch_state state) {
    struct watch *watch = &lane->pipeline->watch;
    leave_lane(watch);
    watch->state = state;
    watch->lane = lane;
    watch->number++;
    lane_tell(lane, 0);
}

void watch_begin(struct lane *lane, uint16_t slot) {
    lane->pipeline->watch.slot = slot;
    enter_lane(lane, WATCH_HELD);
}

void watch_add_keys(struct pipeline *pipeline, struct bytes request) {
    struct request words = {0};
    char db[NUMBER_TEXT_MAX];
    bool is_parsed = forward_parse(request, &words);
    ASSERT(is_parsed);
    snprintf(db, sizeof(db), "%u", pipeline->session->db);
    for (uint32_t i = 1; i < words.argc && pipeline->watch.key_count <= KEYS_MAX; i++) {
        pipeline->watch.key_count++;
        request_append_word(&pipeline->watch.keys, bytes_of_text(db));
        request_append_word(&pipeline->watch.keys, words.argv[i]);
    }
    pipeline->session->watches_at_owner = true;
    request_deinit(&words);
}

void watch_end(struct pipeline *pipeline) {
    struct watch *watch = &pipeline->watch;
    leave_lane(watch);
    buffer_deinit(&watch->keys);
    watch->key_count = 0;
    watch->state = WATCH_NONE;
}

struct lane *watch_join(struct pipeline *pipeline, enum command_kind kind) {
    const struct watch *watch = &pipeline->watch;
    if (watch->state != WATCH_HELD && watch->state != WATCH_RESUMED) return NULL;
    // The watch may be at a node that imports its slot. That node routes EXEC by the watched keys too,
    // so it takes no key for missing that is still at the source. For WATCH it would.
    if (watch->state == WATCH_RESUMED && kind == KIND_EXEC) lane_tell(watch->lane, STREAM_ASKING);
    return watch->lane;
}

void watch_follow(struct pipeline *pipeline) {
    struct watch *watch = &pipeline->watch;
    if (watch->state != WATCH_SUSPENDED && watch->state != WATCH_RESUMING) return;
    // A ticket can overtake the reply to WATCH, which adds keys.
    const struct forwarded *first = pipeline->count == 0 ? NULL : pipeline_at(pipeline, 0);
    if (first != NULL && first->stage == STAGE_SENT &&
        (first->kind == KIND_WATCH || first->kind == KIND_EXEC))
        return;
    uint64_t now_ms = clock_monotonic_ms();
    if (now_ms >= watch->end_ms || watch->key_count > KEYS_MAX) {
        watch->state = WATCH_LOST;
    } else if (watch->state == WATCH_SUSPENDED && now_ms >= watch->retry_ms) {
        watch->retry_ms = now_ms + RETRY_MS;
        enter_lane(lane_to(pipeline, &watch->node, false), WATCH_RESUMING);
    }
    pipeline_set_waiting(pipeline);
}
