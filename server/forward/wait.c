/* WAIT and WAITAOF go to each node that has writes of the client. A node that hands its slots over names
 * its successor and declines its part. The command then begins again, as a new round (spread.c). */
#include "server/base/clock.h"
#include "server/forward/pipeline_internal.h"

enum { NEWS_MS = 1000 }; /* So long the bus and a former owner's note may lag behind each other. */

/* False: it is too early to tell which nodes have the writes. */
static bool find_writes(struct pipeline *pipeline) {
    bool may_wait = clock_monotonic_ms() < pipeline->rounds_began_ms + NEWS_MS;
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next)
        lane_pass_writes(lane);
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next) {
        if (lane->writes == WRITES_NONE) continue;
        if (lane->state != LANE_ENDED) {
            if (nodes_has_slots(pipeline->worker, &lane->node)) continue;
            if (may_wait) return false;
        }
        lane_lose_writes(lane);
    }
    return true;
}

static void add_parts(struct pipeline *pipeline, struct forwarded part, struct bytes request) {
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next) {
        if (lane->writes == WRITES_NONE) continue;
        part.lane = lane;
        pipeline_add(pipeline, &part, request);
    }
    if (part.lane == NULL) pipeline_add(pipeline, &part, request);
}

void wait_add(struct pipeline *pipeline, const struct forwarded *command, struct bytes request) {
    struct forwarded part = {
        .policy = command->policy, .is_muted = command->is_muted, .is_repeatable = true};
    bool is_known = find_writes(pipeline);
    if (pipeline->has_lost_writes) {
        pipeline->has_lost_writes = false;
        part.stage = STAGE_LOST;
        part.reply = "-" WRITES_LOST "\r\n";
        pipeline_add(pipeline, &part, BYTES_LITERAL(""));
        return;
    }
    buffer_append_bytes(&pipeline->next_request, request);
    part.kind = KIND_WAIT;
    part.merge = pipeline_merge_create(pipeline, &part, 0);
    struct forwarded merge = forwarded_merge_of(&part);
    if (is_known) {
        add_parts(pipeline, part, request);
    } else {
        merge.round = ROUND_PAUSE;
        pipeline_pause(pipeline);
    }
    pipeline_add(pipeline, &merge, BYTES_LITERAL(""));
    pipeline_at(pipeline, pipeline->count - 1)->taken_ms = clock_monotonic_ms();
}
