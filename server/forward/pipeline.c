#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/log.h"
#include "server/forward/pipeline_internal.h"
#include "server/forward/stream_settings.h"
#include "server/waiting/session_host.h"

enum {
    /* A client's next command waits behind so many, or so many bytes, without a reply. */
    UNANSWERED_MAX = 1024,
    UNANSWERED_BYTES_MAX = 1 << 20,
    /* A shorter reply is passed on whole, so that it can still be replaced if its stream ends. */
    HELD_MAX = MUX_CREDIT_STEP,
    DECLINE_MAX = 1024,    /* Bytes of the error after SESSION_DECLINED. */
    REDIRECTS_MAX = 4,     /* Are followed at once. */
    LOSSES_MAX = 3,        /* A read may itself be why its stream ends, by a limit of the owner. */
    WAS_BLOCKED_MS = 1000, /* A blocking command that fails after so long had been served. */
};

#define UNCERTAIN                                                                                  \
    "-UNCERTAIN The connection to the node that has the keys ended before its reply. The command " \
    "may or may not have run\r\n"
#define NOT_REPEATED                                                                               \
    "-TRYAGAIN The connection to the node that has the keys ended. The command has changed "       \
    "nothing\r\n"
#define TIMED_OUT                                                                                  \
    "-CLUSTERDOWN No node has served the command within cluster-forwarding-timeout. It has not "   \
    "run\r\n"

/* -- life -- */

struct pipeline *pipeline_of(struct forward_worker *worker, struct session *session) {
    if (session->forwarding_state != NULL) return session->forwarding_state;
    struct pipeline *pipeline = ledger_alloc_zero(LEDGER_CLIENTS, sizeof(*pipeline));
    pipeline->worker = worker;
    pipeline->session = session;
    ledger_charge_buffer(LEDGER_CLIENTS, &pipeline->gathered);
    ledger_charge_buffer(LEDGER_CLIENTS, &pipeline->watch_key);
    return session->forwarding_state = pipeline;
}

static void remove_first(struct pipeline *pipeline) {
    struct forwarded *command = pipeline_at(pipeline, 0);
    if (UNLIKELY(command->kept != NULL)) {
        ledger_free(LEDGER_CLIENTS, command->kept);
        pipeline->kept_count--;
    }
    if (UNLIKELY(command->merge != NULL)) ledger_free(LEDGER_CLIENTS, command->merge);
    if (UNLIKELY(command->slots != NULL)) ledger_free(LEDGER_CLIENTS, command->slots);
    pipeline->request_bytes -= command->len;
    pipeline->first++;
    pipeline->count--;
    pipeline->head = (struct pipeline_head){.gathered_len = pipeline->gathered.len};
}

static void drop_all(struct pipeline *pipeline) {
    buffer_deinit(&pipeline->gathered);
    while (pipeline->count > 0)
        remove_first(pipeline);
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next)
        lane_reset(lane);
}

void pipeline_destroy(struct pipeline *pipeline) {
    drop_all(pipeline);
    pipeline_leave_list(pipeline);
    while (pipeline->lanes != NULL) {
        struct lane *lane = pipeline->lanes;
        pipeline->lanes = lane->next;
        ledger_free(LEDGER_CLIENTS, lane);
    }
    buffer_deinit(&pipeline->watch_key);
    ledger_free(LEDGER_CLIENTS, pipeline->ring);
    ledger_free(LEDGER_CLIENTS, pipeline);
}

/* -- taking commands -- */

static const struct cluster *cluster_of(const struct pipeline *pipeline) {
    return pipeline->worker->forward->modules->cluster;
}

bool pipeline_has_room(const struct pipeline *pipeline) {
    return pipeline->count == 0 ||
           (pipeline->count < UNANSWERED_MAX && pipeline->request_bytes < UNANSWERED_BYTES_MAX &&
            pipeline->kept_count == 0 && !pipeline->head.is_retried && !pipeline->is_sealed &&
            pipeline->owners_version == cluster_owners_version(cluster_of(pipeline)));
}

static void grow_ring(struct pipeline *pipeline) {
    uint32_t cap = pipeline->cap == 0 ? 16 : pipeline->cap * 2;
    struct forwarded *ring = ledger_alloc(LEDGER_CLIENTS, cap * sizeof(*ring));
    for (uint32_t i = 0; i < pipeline->count; i++)
        ring[i] = *pipeline_at(pipeline, i);
    ledger_free(LEDGER_CLIENTS, pipeline->ring);
    pipeline->ring = ring;
    pipeline->cap = cap;
    pipeline->first = 0;
}

static void keep(struct pipeline *pipeline, struct forwarded *command, const uint8_t *request) {
    command->kept = memcpy(ledger_alloc(LEDGER_CLIENTS, command->len), request, command->len);
    pipeline->kept_count++;
    if (command->end_ms == 0)
        command->end_ms = clock_monotonic_ms() + forward_timeout_ms(pipeline->worker->forward);
}

void pipeline_add(struct pipeline *pipeline, const struct forwarded *command,
                  struct bytes request) {
    if (pipeline->count == 0) {
        pipeline->owners_version = cluster_owners_version(cluster_of(pipeline));
        pipeline->session->awaits_owners = true;
        pipeline_set_due(pipeline);
    }
    if (pipeline->count == pipeline->cap) grow_ring(pipeline);
    struct forwarded *added = pipeline_at(pipeline, pipeline->count++);
    *added = *command;
    added->len = request.len;
    pipeline->request_bytes += request.len;
    if (added->lane == NULL) {
        const struct node_id *owner = cluster_slot_owner(cluster_of(pipeline), added->slot);
        if (UNLIKELY(owner == NULL)) {
            keep(pipeline, added, request.data);
            return;
        }
        added->lane = lane_to(pipeline, owner, false);
    }
    lane_send(added->lane, request);
}

void pipeline_follow_watches(struct pipeline *pipeline) {
    if (!pipeline->has_watches || pipeline->session->watches_at_owner) return;
    pipeline->has_watches = false;
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next) {
        if (lane->is_watching && lane->stream != NULL) lane_tell(lane, STREAM_UNWATCH);
        lane->is_watching = false;
    }
}

/* -- replies -- */

static bool is_part(const struct forwarded *command) {
    return command->kind >= KIND_PART;
}

static void pass_on(struct pipeline *pipeline, const struct forwarded *command,
                    struct bytes piece) {
    if (is_part(command)) {
        buffer_append_bytes(&pipeline->gathered, piece);
    } else if (!command->is_muted) {
        buffer_append_bytes(pipeline->session->out, piece);
    }
}

/* The first command's reply has been passed on. */
static void finish(struct pipeline *pipeline) {
    struct session *session = pipeline->session;
    const struct forwarded *command = pipeline_at(pipeline, 0);
    if (UNLIKELY(command->merge != NULL)) {
        struct reply_writer out = {
            .out = session->out, .resp = session->reply.resp, .is_muted = command->is_muted};
        merge_replies(command->merge, buffer_view(&pipeline->gathered), &out);
    }
    if (!is_part(command) || command->merge != NULL) {
        if (UNLIKELY(pipeline->gathered.cap > 0)) buffer_deinit(&pipeline->gathered);
        session->commands_run++;
        if (UNLIKELY(session->is_answering)) session_answered(session);
    }
    remove_first(pipeline);
}

static void finish_with(struct pipeline *pipeline, struct bytes reply) {
    pass_on(pipeline, pipeline_at(pipeline, 0), reply);
    finish(pipeline);
}

static void note_watch(struct pipeline *pipeline, const struct forwarded *command) {
    command->lane->is_watching = pipeline->has_watches = true;
    if (!pipeline->session->watches_at_owner) {
        pipeline->session->watches_at_owner = true;
        pipeline->watch_lane = command->lane;
        pipeline->watch_slot = command->slot;
        pipeline->is_watch_asked = pipeline->head.is_asked;
    } else if (pipeline->watch_lane != command->lane) {
        pipeline->watch_lane = NULL;
    }
}

/* Whether the reply to WAIT or WAITAOF counts any replica or disk. */
static bool confirms(struct bytes reply) {
    for (size_t i = 0; reply.data[0] != '-' && i + 1 < reply.len; i++) {
        if (reply.data[i] == ':' && reply.data[i + 1] != '0') return true;
    }
    return false;
}

/* What the first piece of a reply means for later commands. */
static void note_reply(struct pipeline *pipeline, const struct forwarded *command,
                       struct bytes piece) {
    struct lane *lane = command->lane;
    if (!command->is_repeatable) lane->has_written = lane->is_unconfirmed = true;
    if (UNLIKELY(piece.data[0] == '-') && bytes_start_with(piece, "-NOSCRIPT"))
        memset(lane->scripts, 0, sizeof(lane->scripts));
    if (command->kind == KIND_WATCH && piece.data[0] == '+') note_watch(pipeline, command);
    if (command->kind == KIND_WAIT && confirms(piece)) lane->is_unconfirmed = false;
    if (command->kind == KIND_EXEC && piece.data[0] == '*' && piece.data[1] != '-') {
        pipeline->session->db = command->db;
        pipeline->settings_version++;
    }
}

/* The client has had QUEUED for each command, so EXEC tells why the owner has refused one. */
static void take_piece(struct pipeline *pipeline, const struct forwarded *command,
                       struct bytes piece, bool is_last) {
    struct pipeline_head *head = &pipeline->head;
    bool is_whole = is_last && !head->is_amid;
    if (UNLIKELY(head->preludes < command->prelude)) {
        if (is_whole && piece.data[0] == '-' && pipeline->gathered.len == 0)
            buffer_append_bytes(&pipeline->gathered, bytes_from(piece, 1));
        return;
    }
    if (!head->is_amid) note_reply(pipeline, command, piece);
    if (UNLIKELY(command->kind == KIND_EXEC) && is_whole && piece.data[0] == '-' &&
        pipeline->gathered.len > 0) {
        pass_on(pipeline, command, BYTES_LITERAL("-EXECABORT Transaction discarded because of: "));
        piece = buffer_view(&pipeline->gathered);
    }
    // Messages for a subscriber wait until the reply is complete.
    if (!is_last && !is_part(command)) pipeline->session->is_answering = true;
    pass_on(pipeline, command, piece);
}

/* -- failures -- */

/* The reply to a command that has not run and can't be sent elsewhere. */
static const char *unrun_reply(const struct pipeline *pipeline, const struct forwarded *command) {
    if (command->kind != KIND_EXEC) return NOT_REPEATED;
    return pipeline->session->reply.resp == 2 ? "*-1\r\n" : "_\r\n"; // Its watch is lost.
}

/* The end of the last write that the owner may have run, as a position in the lane's requests. */
static size_t end_of_writes(const struct pipeline *pipeline, const struct lane *lane, size_t sent) {
    size_t end = 0;
    size_t at = lane->answered;
    for (uint32_t i = 0; i < pipeline->count; i++) {
        const struct forwarded *command = pipeline_at(pipeline, i);
        if (command->lane != lane) continue;
        at += command->len;
        if (at <= sent && !command->is_repeatable) end = at;
    }
    return end;
}

/* Takes all commands off a lane. Those within its first `sent` bytes may have run. A read before such
 * a write is not repeated either, since it would see that write. */
static void clear_lane(struct pipeline *pipeline, struct lane *lane, size_t sent) {
    size_t writes_end = end_of_writes(pipeline, lane, sent);
    size_t at = lane->answered;
    for (uint32_t i = 0; i < pipeline->count; i++) {
        struct forwarded *command = pipeline_at(pipeline, i);
        if (command->lane != lane) continue;
        at += command->len;
        command->lane = NULL;
        if (at <= sent) command->losses++;
        if (at <= writes_end || command->losses > LOSSES_MAX) {
            command->reply = command->is_repeatable ? NOT_REPEATED : UNCERTAIN;
            pipeline->worker->stats.uncertain += !command->is_repeatable;
        } else if (lane->refusal != NULL) {
            command->reply = lane->refusal;
        } else if (command->is_pinned) {
            command->reply = unrun_reply(pipeline, command);
        } else {
            keep(pipeline, command, lane->requests.data + at - command->len);
        }
    }
    lane_reset(lane);
}

/* The first command's lane has failed: its reply begins anew. */
static void restart_head(struct pipeline *pipeline, size_t sent) {
    struct pipeline_head *head = &pipeline->head;
    struct forwarded *command = pipeline_at(pipeline, 0);
    uint64_t now_ms = clock_monotonic_ms();
    bool has_left = command->lane->sent > command->lane->answered;
    if (command->is_blocking && has_left && now_ms - head->failed_ms > WAS_BLOCKED_MS)
        command->end_ms = command->losses = 0;
    clear_lane(pipeline, command->lane, sent);
    pipeline->gathered.len = head->gathered_len;
    *head = (struct pipeline_head){
        .gathered_len = head->gathered_len, .redirects = head->redirects, .failed_ms = now_ms};
}

static void time_out(struct pipeline *pipeline) {
    pipeline->worker->stats.timeouts++;
    finish_with(pipeline, BYTES_LITERAL(TIMED_OUT));
}

static void pause_or_time_out(struct pipeline *pipeline) {
    const struct forwarded *command = pipeline_at(pipeline, 0);
    if (command->kept == NULL) return;
    pipeline->head.redirects = 0;
    if (clock_monotonic_ms() >= command->end_ms) {
        time_out(pipeline);
    } else {
        pipeline->pauses = true;
    }
}

/* The first command's stream has ended without its reply. */
static void lose_head(struct pipeline *pipeline) {
    struct session *session = pipeline->session;
    const struct forwarded *command = pipeline_at(pipeline, 0);
    struct lane *lane = command->lane;
    // Workers of job queues connect again after that, and some exit at an error that they don't know.
    bool may_have_popped = command->is_blocking && !command->is_repeatable &&
                           lane->answered + command->len <= lane->sent;
    if (session->is_answering || may_have_popped) {
        pipeline->worker->stats.uncertain += may_have_popped;
        log_verbose("Client id=%llu addr=%s closed: a forwarded reply has broken off",
                    (unsigned long long)session->id, session->peer);
        drop_all(pipeline);
        session_host_close(pipeline->worker->forward->modules->host, session, false);
        return;
    }
    lane_lose_writes(lane);
    restart_head(pipeline, lane->sent);
    pause_or_time_out(pipeline);
}

static bool parse_redirect(struct bytes line, const char *word, struct node_id *out) {
    size_t len = strlen(word);
    return line.len == len + NODE_ID_LENGTH + 2 && bytes_start_with(line, word) &&
           node_id_parse(bytes_of(line.data + len, NODE_ID_LENGTH), out);
}

/* The owner has run neither the first command nor later ones. `error` is a line of RESP. */
static void take_decline(struct pipeline *pipeline, struct bytes error) {
    struct pipeline_head *head = &pipeline->head;
    uint8_t copy[DECLINE_MAX];
    error.data = memcpy(copy, error.data, error.len);
    restart_head(pipeline, 0);
    head->is_asked = parse_redirect(error, "-ASK ", &head->target);
    bool is_redirect = head->is_asked || parse_redirect(error, "-MOVED ", &head->target);
    if (is_redirect && head->redirects++ < REDIRECTS_MAX) {
        head->has_target = true;
    } else if (is_redirect || bytes_start_with(error, "-TRYAGAIN") ||
               bytes_start_with(error, "-CLUSTERDOWN")) {
        head->is_asked = false;
        pause_or_time_out(pipeline);
    } else {
        finish_with(pipeline, error);
    }
}

/* -- the first command; these return false when it has to wait -- */

static bool has_one_owner(const struct pipeline *pipeline, const struct forwarded *command,
                          const struct node_id *owner) {
    for (uint32_t i = 0; i < command->slot_count; i++) {
        const struct node_id *other = cluster_slot_owner(cluster_of(pipeline), command->slots[i]);
        if (other != NULL && other != owner) return false;
    }
    return true;
}

static bool send_again(struct pipeline *pipeline, struct forwarded *command) {
    if (pipeline->pauses) {
        pipeline_set_waiting(pipeline);
        return false;
    }
    const struct node_id *owner = cluster_slot_owner(cluster_of(pipeline), command->slot);
    const struct node_id *node = pipeline->head.has_target ? &pipeline->head.target : owner;
    if (owner != NULL && !has_one_owner(pipeline, command, owner)) {
        finish_with(pipeline, BYTES_LITERAL("-" CROSS_SLOT "\r\n"));
    } else if (node == NULL || (clock_monotonic_ms() >= command->end_ms &&
                                !tunnel_is_ready(pipeline->worker, node))) {
        pause_or_time_out(pipeline);
    } else {
        // On a busy lane its reply would wait behind those of later commands.
        command->lane = lane_to(pipeline, node, true);
        if (pipeline->head.is_asked) lane_tell(command->lane, STREAM_ASKING);
        lane_send(command->lane, bytes_of(command->kept, command->len));
        ledger_free(LEDGER_CLIENTS, command->kept);
        command->kept = NULL;
        pipeline->head.is_retried = true;
        pipeline->kept_count--;
        pipeline->worker->stats.retries++;
    }
    return true;
}

static bool await_bytes(struct pipeline *pipeline, const struct lane *lane) {
    if (!lane->has_ended) return false;
    lose_head(pipeline);
    return true;
}

static bool read_decline(struct pipeline *pipeline, const struct lane *lane, struct bytes input) {
    const uint8_t *end =
        memchr(input.data, '\n', input.len < DECLINE_MAX ? input.len : DECLINE_MAX);
    if (end == NULL && input.len < DECLINE_MAX) return await_bytes(pipeline, lane);
    if (end == NULL || input.data[1] != '-') {
        lose_head(pipeline);
    } else {
        take_decline(pipeline, bytes_of(input.data + 1, (size_t)(end - input.data)));
    }
    return true;
}

static bool read_reply(struct pipeline *pipeline, const struct forwarded *command) {
    struct pipeline_head *head = &pipeline->head;
    struct lane *lane = command->lane;
    const struct buffer *out = pipeline->session->out;
    if (lane->read + head->held == lane->replies.len) return await_bytes(pipeline, lane);
    const struct bytes input = {lane->replies.data + lane->read, lane->replies.len - lane->read};
    if (UNLIKELY(input.data[0] == SESSION_DECLINED[0]) && !head->is_amid)
        return read_decline(pipeline, lane, input);
    if ((out->cap == 0 || out->len >= HELD_MAX) && !lane->has_ended &&
        !network_takes_replies(pipeline->session)) {
        pipeline_set_waiting(pipeline);
        return false;
    }
    size_t len;
    enum reply_end_result result = reply_end_find(
        &head->reply_end, (struct bytes){input.data + head->held, input.len - head->held}, &len);
    head->held += len;
    if (UNLIKELY(result == REPLY_END_INVALID)) {
        lose_head(pipeline);
        return true;
    }
    bool is_last = result == REPLY_END_FOUND;
    if (!is_last && head->held < HELD_MAX) return await_bytes(pipeline, lane);
    take_piece(pipeline, command, (struct bytes){input.data, head->held}, is_last);
    lane->read += head->held;
    head->held = 0;
    head->is_amid = !is_last;
    if (!is_last || head->preludes++ < command->prelude) return true;
    lane->count--;
    lane->answered += command->len;
    finish(pipeline);
    // An owner refuses a request that is too large before it has all of it, and closes the stream.
    if (UNLIKELY(lane->answered > lane->sent)) clear_lane(pipeline, lane, 0);
    return true;
}

static bool advance_head(struct pipeline *pipeline) {
    struct forwarded *command = pipeline_at(pipeline, 0);
    if (LIKELY(command->lane != NULL)) return read_reply(pipeline, command);
    if (command->reply == NULL) return send_again(pipeline, command);
    finish_with(pipeline, bytes_of_text(command->reply));
    return true;
}

/* -- all commands -- */

static void tidy(struct pipeline *pipeline) {
    if (pipeline->count == 0) {
        ledger_free(LEDGER_CLIENTS, pipeline->ring);
        pipeline->ring = NULL;
        pipeline->cap = 0;
        pipeline->is_sealed = pipeline->pauses = false;
    }
    size_t bytes = sizeof(*pipeline) + pipeline->cap * sizeof(struct forwarded) +
                   pipeline->gathered.cap + pipeline->watch_key.cap +
                   (pipeline->kept_count > 0 ? pipeline->request_bytes : 0);
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next) {
        if (lane->count == 0 && (lane->has_ended || lane->read < lane->replies.len)) {
            lane_lose_writes(lane);
            lane_reset(lane);
        }
        lane_tidy(lane);
        bytes += sizeof(*lane) + lane->requests.cap + lane->replies.cap;
    }
    pipeline->session->kept_bytes += bytes - pipeline->counted_bytes;
    pipeline->counted_bytes = bytes;
}

static void advance(struct pipeline *pipeline) {
    struct session_host *host = pipeline->worker->forward->modules->host;
    struct session *session = pipeline->session;
    // It is about to be closed, and may have lost its user: nothing may be sent again in its name.
    if (session->close_now) return;
    uint32_t count_before = pipeline->count;
    size_t len_before = session->out->len;
    while (pipeline->count > 0 && advance_head(pipeline)) {
    }
    tidy(pipeline);
    session->awaits_owners = pipeline->count > 0;
    if (session->out->len > len_before) session_host_pushed(host, session);
    if (pipeline->count > 0) network_note_gathered(session, pipeline->gathered.len);
    if (pipeline->count == count_before) return;
    if (pipeline->count == 0 && session->block == SESSION_BLOCKED_OWNER) {
        session_host_unblock(host, session);
    } else if (pipeline->count == 0 ||
               (pipeline->count <= UNANSWERED_MAX / 2 && pipeline_has_room(pipeline))) {
        network_continue(session);
    }
}

void pipelines_advance(struct forward_worker *worker) {
    while (worker->due_pipelines != NULL) {
        struct pipeline *pipeline = worker->due_pipelines;
        pipeline_leave_list(pipeline);
        advance(pipeline);
    }
}

void pipelines_tick(void *arg) {
    struct forward_worker *worker = arg;
    worker->is_retry_timed = false;
    while (worker->waiting_pipelines != NULL) {
        worker->waiting_pipelines->pauses = false;
        pipeline_set_due(worker->waiting_pipelines);
    }
}
