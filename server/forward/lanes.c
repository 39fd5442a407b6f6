/* A client's streams to the owners, with the bytes that wait in both directions. The mux's events
 * only note what has happened; pipeline.c acts on it at the end of the event-loop iteration. */
#include "server/acl/acl.h"
#include "server/base/ledger.h"
#include "server/forward/pipeline_internal.h"
#include "server/forward/stream_settings.h"

enum { RETRY_MS = 20, FIRST_BUFFER = 1024 };

/* -- the worker's lists -- */

void pipeline_leave_list(struct pipeline *pipeline) {
    if (pipeline->link == NULL) return;
    *pipeline->link = pipeline->next;
    if (pipeline->next != NULL) pipeline->next->link = pipeline->link;
    pipeline->link = NULL;
    pipeline->is_due = false;
}

static void join_list(struct pipeline *pipeline, struct pipeline **list) {
    pipeline_leave_list(pipeline);
    pipeline->next = *list;
    pipeline->link = list;
    if (*list != NULL) (*list)->link = &pipeline->next;
    *list = pipeline;
}

void pipeline_set_due(struct pipeline *pipeline) {
    if (pipeline->is_due) return;
    join_list(pipeline, &pipeline->worker->due_pipelines);
    pipeline->is_due = true;
}

void pipeline_set_waiting(struct pipeline *pipeline) {
    struct forward_worker *worker = pipeline->worker;
    if (pipeline->link != NULL) return;
    if (!worker->is_retry_timed) loop_timer_start(worker->retry_timer, RETRY_MS, 0);
    worker->is_retry_timed = true;
    join_list(pipeline, &worker->waiting_pipelines);
}

/* -- the mux's events -- */

static void on_data(void *owner, struct bytes data) {
    struct lane *lane = owner;
    buffer_append_bytes(&lane->replies, data);
    pipeline_set_due(lane->pipeline);
}

static void on_writable(void *owner) {
    struct lane *lane = owner;
    if (lane->sent < lane->requests.len)
        lane->sent += mux_write(lane->stream, bytes_from(buffer_view(&lane->requests), lane->sent));
}

static void end(struct lane *lane, const char *refusal) {
    lane->stream = NULL;
    lane->has_ended = true;
    lane->refusal = refusal;
    pipeline_set_due(lane->pipeline);
}

static void on_ended(void *tunnel, void *owner) {
    end(owner, tunnel_refusal(tunnel));
}

static const struct mux_events events = {NULL, on_data, on_writable, on_ended};

/* -- lanes -- */

struct lane *lane_to(struct pipeline *pipeline, const struct node_id *node, bool is_idle) {
    struct lane **link = &pipeline->lanes;
    for (; *link != NULL; link = &(*link)->next) {
        if (node_id_equal(&(*link)->node, node) && (!is_idle || (*link)->count == 0)) return *link;
    }
    struct lane *lane = ledger_alloc_zero(LEDGER_CLIENTS, sizeof(*lane));
    lane->pipeline = pipeline;
    lane->node = *node;
    ledger_charge_buffer(LEDGER_CLIENTS, &lane->requests);
    ledger_charge_buffer(LEDGER_CLIENTS, &lane->replies);
    return *link = lane;
}

void lane_tell(struct lane *lane, uint8_t flags) {
    if (lane->has_ended) return;
    const struct session *session = lane->pipeline->session;
    const struct stream_settings settings = {
        .flags = flags | (session->is_no_touch ? STREAM_NO_TOUCH : 0) |
                 (acl_session_is_nopass(session) ? STREAM_NOPASS : 0),
        .resp = session->reply.resp,
        .durability = session->durability,
        .db = session->db,
        .address = bytes_of_text(session->peer),
        .user = acl_session_user_name(session),
    };
    struct buffer payload = {.account = LEDGER_CLIENTS};
    stream_settings_write(&settings, &payload);
    lane->settings_version = lane->pipeline->settings_version;
    if (payload.len > MUX_PAYLOAD_MAX) {
        if (lane->stream != NULL) mux_close(lane->stream);
        end(lane, "-ERR The name of the user is too long to be forwarded\r\n");
    } else if (lane->stream != NULL) {
        mux_send_settings(lane->stream, buffer_view(&payload));
    } else {
        struct mux *mux = tunnel_to(lane->pipeline->worker, &lane->node, &events);
        if (mux != NULL) lane->stream = mux_open(mux, buffer_view(&payload), lane);
        if (mux == NULL) end(lane, NULL);
    }
    buffer_deinit(&payload);
}

void lane_send(struct lane *lane, struct bytes request) {
    if (lane->stream == NULL || lane->settings_version != lane->pipeline->settings_version)
        lane_tell(lane, 0);
    // Otherwise the mux has been asked already.
    if (lane->sent == lane->requests.len && lane->stream != NULL) mux_want_write(lane->stream);
    if (lane->requests.cap == 0) (void)buffer_reserve(&lane->requests, FIRST_BUFFER);
    buffer_append_bytes(&lane->requests, request);
    lane->count++;
}

static void drop_bytes(struct lane *lane) {
    buffer_deinit(&lane->requests);
    buffer_deinit(&lane->replies);
    lane->answered = lane->sent = lane->read = lane->credited = 0;
}

void lane_tidy(struct lane *lane) {
    if (lane->stream != NULL && lane->read > lane->credited)
        mux_consume(lane->stream, lane->read - lane->credited);
    lane->credited = lane->read;
    if (lane->count == 0) {
        drop_bytes(lane);
        return;
    }
    if (lane->read > lane->replies.len / 2) {
        buffer_consume(&lane->replies, lane->read);
        lane->read = lane->credited = 0;
    }
    if (lane->answered > lane->requests.len / 2) {
        buffer_consume(&lane->requests, lane->answered);
        lane->sent -= lane->answered;
        lane->answered = 0;
    }
}

void lane_reset(struct lane *lane) {
    if (lane->stream != NULL) mux_close(lane->stream);
    if (lane->pipeline->watch_lane == lane) lane->pipeline->watch_lane = NULL;
    drop_bytes(lane);
    lane->stream = NULL;
    lane->count = 0;
    lane->has_ended = lane->is_watching = false;
    lane->refusal = NULL;
    memset(lane->scripts, 0, sizeof(lane->scripts));
}

void lane_lose_writes(struct lane *lane) {
    lane->pipeline->has_lost_writes |= lane->is_unconfirmed;
    lane->has_written = lane->is_unconfirmed = false;
}
