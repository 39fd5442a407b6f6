/* The source's side of a move, on the node's loop. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/cluster/confirmation.h"
#include "server/cluster/node_client.h"
#include "server/cluster/slot_moves_internal.h"
#include "server/cluster/slot_pace.h"
#include "server/dispatch/session/blocking.h"
#include "server/net/network.h"
#include "server/replication/replication.h"
#include "server/sharing/sharing.h"
#include "server/waiting/session_host.h"

enum {
    CONSENT_MS = 30000,     /* How long it may still be emptying the slots, */
    ASK_AGAIN_MS = 100,     /* and how often it is asked. */
    REFUSAL_MS = 1000,      /* After its promise, for the target to say why it has not committed. */
    WALK_US = 300,          /* The node's loop walks for so long before it does other work. */
    AHEAD_BYTES = 2 << 20,  /* What the walk may queue for the target. */
    LINK_BYTES = 1 << 20,   /* The part of the queue that is copied to the connection. */
    WINDOW_BYTES = 4 << 20, /* Sent and not answered: the target may have to keep them in memory. */
    LIMIT_MIN_BYTES = 2 * AHEAD_BYTES,
    CAUGHT_UP_REQUESTS = 512, /* Unanswered ones: then the rest is sent within a moment. */
};

/* BUS_COMMAND_BEGIN_MOVE runs before the target is asked whether it is ready. */
enum entry_state { ENTRY_NONE, ENTRY_PENDING, ENTRY_BEGUN, ENTRY_ENDED };

struct slot_export {
    struct slot_export *next;
    struct slot_moves *moves;
    struct slot_move *move;
    uint64_t number;
    struct resp_client *client; /* NULL: not connected. */
    struct slot_stream *stream;
    struct slot_pace pace;
    uint64_t flushed_bytes; /* Of the stream, since the beginning. */
    uint64_t answers;
    uint64_t answered_bytes;
    /* The next position at which answered_bytes is updated: in requests, and in bytes. */
    uint64_t check_requests;
    uint64_t check_bytes;
    uint64_t since_ms;    /* Monotonic: when the target was asked first. */
    uint64_t told_offset; /* A replica with this offset knows that the slots are on the move. */
    enum entry_state entry;
    uint64_t id;             /* Of the move in the metadata log; 0: there is none. */
    uint64_t grant_ms;       /* How long the target may take the slots after READY. */
    uint64_t granted_ms;     /* Monotonic: when COMMIT or TAKE was sent; 0: not yet. */
    uint64_t paused_ms;      /* Monotonic: since when the slots' clients wait; 0: they don't. */
    uint64_t unconfirmed;    /* Changes that were sent and that the target has not answered yet. */
    uint64_t ask_ms;         /* When to ask it again; 0: not. */
    bool is_requested;       /* By the target. */
    bool is_accepted;        /* The target has agreed to the move. */
    bool knows_own_commands; /* The target and its replicas can take any value in steps. */
    bool asks_ready;
    bool is_answered; /* The target has answered COMMIT or TAKE, */
    bool is_refused;  /* with an error. */
    bool is_taken_back;
    bool is_slowing; /* Writers wait for the target. */
    bool is_over;    /* To be freed by the node's loop. */
};

static struct dispatch_worker *worker_of(const struct slot_export *export) {
    return export->moves->cluster->made_of.node_worker;
}

/* -- what others see; everything is parked -- */

static void set_waits(struct slot_export *export, enum slot_wait wait) {
    struct slot_moves *moves = export->moves;
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (slot_set_has(export->move->slots, slot)) moves->waits[slot] = (uint8_t)wait;
    }
    moves_update_admission(moves);
    if (wait == SLOT_WAITS_NOT) session_host_retry_paused(moves->cluster->made_of.modules->host);
}

static void set_stream(struct slot_export *export, struct slot_stream *stream) {
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (slot_set_has(export->move->slots, slot)) export->moves->streams[slot] = stream;
    }
    moves_update_admission(export->moves);
}

/* Asks the log to abort the move, unless it has ended. */
static void end_entry(struct slot_export *export) {
    if (export->entry == ENTRY_NONE || export->entry == ENTRY_ENDED) return;
    export->entry = ENTRY_ENDED;
    moves_tell_bus(export->moves, (struct bus_command){.type = BUS_COMMAND_END_MOVE},
                   export->move->slots, NULL, 0);
}

/* The slots stay copies after a hand-over: their keys are deleted then. */
static void finish(struct slot_export *export, enum move_state state, const char *message) {
    ASSERT_PARKED();
    struct slot_moves *moves = export->moves;
    if (export->is_over) return;
    export->is_over = true;
    move_set_state(export->move, state, message);
    export->move->unsent_bytes = 0;
    if (export->paused_ms != 0) export->move->paused_ms = clock_monotonic_ms() - export->paused_ms;
    set_stream(export, NULL);
    if (export->stream != NULL) slot_stream_abort(export->stream);
    set_waits(export, SLOT_WAITS_NOT);
    end_entry(export);
    if (state != MOVE_DONE) slot_copies_change(moves->copies, export->move->slots, false);
    // Which are copies now depends on the owner.
    static const uint8_t none[BUS_SLOT_BYTES];
    moves_change_copies(moves, none, false, NULL, NULL);
    log_notice("Move of slots to %.40s: %s%s%s", export->move->target.text,
               state == MOVE_DONE        ? "done"
               : state == MOVE_CANCELLED ? "cancelled"
                                         : "failed",
               export->move->message[0] == '\0' ? "" : ": ", export->move->message);
    exports_wake(moves);
}

static void fail(struct slot_export *export, const char *message) {
    dispatch_exclusive_begin(worker_of(export));
    finish(export, MOVE_FAILED, message);
    dispatch_exclusive_end(worker_of(export));
}

static void fail_with_reply(struct slot_export *export, const char *what,
                            const struct reply *reply) {
    char message[256];
    snprintf(message, sizeof(message), "%s: %.*s", what, BYTES_PRINTED(reply->text));
    fail(export, message);
}

/* Ends the move if this node may not serve its data: another node may have newer data, and the
 * target's claim would win against it. */
static bool may_go_on(struct slot_export *export) {
    if (cluster_is_serving(export->moves->cluster)) return true;
    fail(export, "The cluster is down on the source");
    return false;
}

/* -- the stream -- */

static void grant_if_confirmed(struct slot_export *export);

static void on_applied(void *arg, const struct reply *reply) {
    struct slot_export *export = arg;
    if (export->is_over) return;
    if (reply->kind == REPLY_ERROR) {
        fail_with_reply(export, "The target can't take a change", reply);
        return;
    }
    export->unconfirmed--;
    if (++export->answers == export->check_requests) {
        export->answered_bytes = export->check_bytes;
        exports_wake(export->moves);
    }
    if (export->paused_ms != 0) {
        grant_if_confirmed(export);
    } else if (export->move->state == MOVE_STREAM && !export->asks_ready &&
               resp_client_unanswered(export->client) < CAUGHT_UP_REQUESTS) {
        exports_wake(export->moves);
    }
}

static size_t queued(const struct slot_export *export) {
    return link_queued_bytes(resp_client_link(export->client));
}

static bool has_room(const struct slot_export *export) {
    return queued(export) < LINK_BYTES &&
           export->flushed_bytes - export->answered_bytes < WINDOW_BYTES;
}

/* Passes requests to the connection: all, or as many as it has room for. */
static void flush(struct slot_export *export, bool is_all) {
    struct slot_chunk *chunk;
    if (export->unconfirmed == 0) export->answered_bytes = export->flushed_bytes;
    while ((is_all || has_room(export)) && (chunk = slot_stream_take(export->stream)) != NULL) {
        export->unconfirmed += chunk->count;
        export->flushed_bytes += chunk->len;
        export->move->heard_ms = clock_wall_ms();
        resp_client_send_many(export->client, bytes_of(chunk->data, chunk->len), chunk->count,
                              on_applied, export);
        slot_chunk_free(chunk);
    }
    if (export->answers < export->check_requests) return;
    export->check_requests = export->answers + export->unconfirmed;
    export->check_bytes = export->flushed_bytes;
}

/* The memory that one export may use: as much as a replica's output, and its share of what the
 * ledger allows. */
static size_t limit_bytes(const struct slot_export *export) {
    enum { REPLICA_CLASS = 1 };
    const struct network_options *network = export->moves->cluster->made_of.network;
    size_t limit = network->output_limits[REPLICA_CLASS].hard_bytes;
    size_t count = 1;
    for (const struct slot_export *other = export->moves->exports; other != NULL;
         other = other->next)
        count += other != export && !other->is_over;
    size_t share = ledger_bound(LEDGER_SLOT_MOVES) / count;
    if (limit == 0) limit = SIZE_MAX;
    if (share != 0 && share < limit) limit = share;
    return limit > LIMIT_MIN_BYTES ? limit : LIMIT_MIN_BYTES;
}

/* With how many bytes still on the way the slots are handed over. None at all would rarely come
 * about while clients write. */
static size_t handover_lag_bytes(const struct slot_export *export) {
    enum { LEAST = 64 << 10 };
    uint64_t bytes = export->moves->cluster->options->handover_lag_bytes;
    return bytes > LEAST ? bytes : LEAST;
}

/* Whether the target has nearly everything that could be sent. */
static bool is_caught_up(const struct slot_export *export) {
    size_t unsent = slot_stream_state(export->stream).ready_bytes + queued(export);
    if (export->move->state == MOVE_SNAPSHOT) return unsent < AHEAD_BYTES;
    return unsent <= handover_lag_bytes(export) &&
           resp_client_unanswered(export->client) < CAUGHT_UP_REQUESTS;
}

static void pace_writers(struct slot_export *export) {
    struct slot_stream_state state = slot_stream_state(export->stream);
    size_t in_link = queued(export);
    // The connection also carries a few requests that are not the stream's.
    uint64_t sent = export->flushed_bytes > in_link ? export->flushed_bytes - in_link : 0;
    const struct slot_pace_view view = {
        .now_ms = clock_monotonic_ms(),
        .writer_bytes = state.writer_bytes,
        .sent_bytes = sent > export->pace.last.sent_bytes ? sent : export->pace.last.sent_bytes,
        .answers = export->answers,
        .queued_bytes = state.ready_bytes + state.held_bytes + in_link,
        .limit_bytes = limit_bytes(export),
        .is_caught_up = is_caught_up(export),
        .is_idle = state.ready_bytes + in_link == 0,
        .is_wanted = state.is_wanted,
    };
    export->move->unsent_bytes = view.queued_bytes;
    enum slot_pace_verdict verdict = slot_pace_judge(&export->pace, &view);
    if (verdict == SLOT_PACE_GIVE_UP) {
        fail(export, "The target takes no data, and the changes for it have reached their limit");
        return;
    }
    bool must_slow = verdict == SLOT_PACE_SLOW;
    if (must_slow == export->is_slowing) return;
    export->is_slowing = must_slow;
    dispatch_exclusive_begin(worker_of(export));
    if (!export->is_over) set_waits(export, must_slow ? SLOT_WRITERS_WAIT : SLOT_WAITS_NOT);
    dispatch_exclusive_end(worker_of(export));
}

/* -- which commands the target knows -- */

static void on_features(void *arg, const struct reply *reply) {
    struct slot_export *export = arg;
    if (export->is_over) return;
    export->knows_own_commands =
        reply->kind == REPLY_SIMPLE && bytes_equal_text(reply->text, MOVE_FEATURE_VRESTORE);
    if (!export->knows_own_commands && export->stream != NULL)
        fail(export, "The target has got a replica that can't take a vector set in pieces");
}

/* An older release answers with an error. */
static void ask_features(struct slot_export *export) {
    resp_client_send_words(export->client,
                           (const char *const[]){"CLUSTER", "SYNCSLOTS", "FEATURES", NULL},
                           on_features, export);
}

/* -- the hand-over -- */

static void look_after_grant(struct slot_export *export);

static void on_taken(void *arg, const struct reply *reply) {
    struct slot_export *export = arg;
    if (export->is_over) return;
    export->is_answered = true;
    export->is_refused = reply->kind == REPLY_ERROR;
    if (export->is_refused) {
        snprintf(export->move->message, sizeof(export->move->message),
                 "The target has not taken the slots: %.*s", BYTES_PRINTED(reply->text));
        log_notice("%s", export->move->message);
    }
    look_after_grant(export);
}

/* The last word can't be revoked, so it is sent only when the target has confirmed every change. */
static void grant_if_confirmed(struct slot_export *export) {
    char number[NUMBER_TEXT_MAX];
    if (export->unconfirmed > 0 || !may_go_on(export)) return;
    struct handover_view view = moves_handover_view(export->moves, export->id);
    if (view.state == BUS_MOVE_UNKNOWN) export->id = 0;
    export->granted_ms = clock_monotonic_ms();
    move_set_state(export->move, MOVE_GRANTED, NULL);
    snprintf(
        number, sizeof(number), "%llu",
        (unsigned long long)(export->id != 0 ? export->id : view.current_epoch + CLAIM_EPOCHS));
    const char *verb = export->id != 0 ? "COMMIT" : "TAKE";
    resp_client_send_words(
        export->client,
        (const char *const[]){"CLUSTER", "SYNCSLOTS", verb, export->move->name, number, NULL},
        on_taken, export);
}

/* The target has nearly everything: the slots' clients wait from now on, and it gets the rest. */
static void on_ready(void *arg, const struct reply *reply) {
    struct slot_export *export = arg;
    if (export->is_over) return;
    // A target of an earlier release is handing over other slots: exports_tend asks again.
    if (reply->kind == REPLY_ERROR && bytes_start_with(reply->text, "TRYAGAIN")) {
        export->asks_ready = false;
        return;
    }
    if (reply->kind == REPLY_ERROR) {
        fail_with_reply(export, "The target is not ready", reply);
        return;
    }
    dispatch_exclusive_begin(worker_of(export));
    bool is_on = !export->is_over;
    if (is_on) {
        export->paused_ms = clock_monotonic_ms();
        set_waits(export, SLOT_CLIENTS_WAIT);
    }
    dispatch_exclusive_end(worker_of(export));
    if (!is_on) return;
    flush(export, true);
    grant_if_confirmed(export);
}

static void ask_if_ready(struct slot_export *export) {
    const struct cluster_options *options = export->moves->cluster->options;
    char grant_ms[NUMBER_TEXT_MAX];
    export->asks_ready = true;
    if (slot_stream_state(export->stream).has_own_commands) ask_features(export);
    export->grant_ms = options->handover_pause_ms == 0 || options->handover_pause_ms > GRANT_MS
                           ? GRANT_MS
                           : options->handover_pause_ms;
    snprintf(grant_ms, sizeof(grant_ms), "%llu", (unsigned long long)export->grant_ms);
    resp_client_send_words(
        export->client,
        (const char *const[]){"CLUSTER", "SYNCSLOTS", "READY", export->move->name, grant_ms, NULL},
        on_ready, export);
}

/* Without a log: whether the target's claim will not come any more. After a refused COMMIT it still
 * may, since the target takes the slots by gossip if the log ends. */
static bool is_overdue(const struct slot_export *export) {
    return (export->is_refused && export->id == 0) ||
           clock_monotonic_ms() - export->granted_ms >
               export->grant_ms + moves_claim_wait_ms(export->moves);
}

/* Claims the slots with a newer epoch than the target may have used unheard. That epoch would beat
 * the claims of other targets too, so those are awaited first. */
static void take_back(struct slot_export *export, uint64_t current_epoch) {
    const struct bus_command command = {.type = BUS_COMMAND_TAKE_SLOTS,
                                        .epoch = current_epoch + 2 * (uint64_t)CLAIM_EPOCHS};
    for (struct slot_export *other = export->moves->exports; other != NULL; other = other->next)
        if (!other->is_over && other->granted_ms != 0 && !is_overdue(other)) return;
    if (moves_tell_bus(export->moves, command, export->move->slots, NULL, 0) != BUS_OK) return;
    export->is_taken_back = true;
    log_warning("The target has not claimed the slots: this node has taken them back");
}

/* Who has the slots, by the routes. */
enum holder {
    HOLDER_SOURCE,
    HOLDER_TARGET, /* Or another shard: the keys here are a copy. */
    HOLDER_SEVERAL,
    HOLDER_SUCCESSOR, /* A new primary of this shard. */
};

static enum holder holder_of(const struct slot_export *export) {
    const struct cluster *cluster = export->moves->cluster;
    bool has_all = true;
    bool has_some = false;
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT; slot++) {
        if (!slot_set_has(export->move->slots, slot)) continue;
        const struct route *route =
            databases_slot(cluster->made_of.databases, (uint16_t)slot)->route;
        const struct route_node *owner = route == NULL ? NULL : route->owner;
        // A source that has given away its last slots may follow the target.
        if (owner != NULL && owner->is_my_primary &&
            !node_id_equal(&owner->id, &export->move->target))
            return HOLDER_SUCCESSOR;
        bool is_mine = owner != NULL && owner->is_me;
        has_all = has_all && is_mine;
        has_some = has_some || is_mine;
    }
    return has_all ? HOLDER_SOURCE : has_some ? HOLDER_SEVERAL : HOLDER_TARGET;
}

static bool may_hear_target(const struct slot_export *export) {
    return export->client != NULL &&
           clock_monotonic_ms() - export->granted_ms <= export->grant_ms + REFUSAL_MS;
}

/* Returns MOVE_DONE, MOVE_FAILED with the reason, or the present state. */
static enum move_state judge(const struct slot_export *export, const char **out_reason) {
    struct handover_view view = moves_handover_view(export->moves, export->id);
    enum holder holder = holder_of(export);
    *out_reason = "Slots have got another owner meanwhile";
    if (export->granted_ms == 0) {
        if (holder != HOLDER_SOURCE) return MOVE_FAILED;
        *out_reason = "The target has restarted or has been replaced";
        return view.state == BUS_MOVE_ENDED ? MOVE_FAILED : export->move->state;
    }
    if (!view.is_reliable || view.state == BUS_MOVE_OPEN) return MOVE_GRANTED;
    if (holder == HOLDER_SUCCESSOR) return MOVE_FAILED;
    // NULL keeps the move's message, which is then the target's own reason.
    *out_reason = NULL;
    // This node may apply the commit first, and success must mean that the target serves the keys.
    bool awaits_answer = export->id != 0 && !export->is_answered && may_hear_target(export);
    if (holder == HOLDER_TARGET) return awaits_answer ? MOVE_GRANTED : MOVE_DONE;
    if (!export->is_refused) *out_reason = "The target has not claimed the slots in time";
    bool is_over = view.state == BUS_MOVE_ENDED || export->is_taken_back ||
                   (is_overdue(export) && (view.is_log_on || holder == HOLDER_SEVERAL));
    return is_over ? MOVE_FAILED : MOVE_GRANTED;
}

static void finish_if_decided(struct slot_export *export) {
    const char *reason;
    enum move_state state = judge(export, &reason);
    if (state == MOVE_DONE || state == MOVE_FAILED) finish(export, state, reason);
}

static void give_up_if_late(struct slot_export *export) {
    struct handover_view view = moves_handover_view(export->moves, export->id);
    if (view.state == BUS_MOVE_OPEN) {
        if (export->is_refused || !may_hear_target(export)) end_entry(export);
    } else if (view.state == BUS_MOVE_UNKNOWN && view.is_reliable && !view.is_bound &&
               !export->is_taken_back && export->moves->cluster->is_ok && is_overdue(export)) {
        // A node that is cut off from the majority hears of no claim, so it must be ok.
        take_back(export, view.current_epoch);
    }
}

static void look_after_grant(struct slot_export *export) {
    dispatch_exclusive_begin(worker_of(export));
    if (!export->is_over) finish_if_decided(export);
    if (!export->is_over) give_up_if_late(export);
    dispatch_exclusive_end(worker_of(export));
}

/* -- beginning -- */

static void ask_to_begin(struct slot_export *export);

/* Whether a refusal is for a moment only: the target is still deleting the keys of an earlier move,
 * or does not yet know who has the slots. */
static bool may_ask_again(const struct slot_export *export, const struct reply *reply) {
    return bytes_start_with(reply->text, "TRYAGAIN") &&
           clock_monotonic_ms() - export->since_ms < CONSENT_MS;
}

static void on_begun(void *arg, const struct reply *reply) {
    struct slot_export *export = arg;
    if (export->is_over) return;
    if (reply->kind == REPLY_ERROR) {
        if (may_ask_again(export, reply)) {
            export->ask_ms = clock_monotonic_ms() + ASK_AGAIN_MS;
        } else if (node_client_is_other_kind(reply)) {
            fail(export, "The target " NODE_IS_OTHER_KIND);
        } else {
            fail_with_reply(export, "The target does not take the slots as a whole", reply);
        }
        return;
    }
    export->is_accepted = true;
    exports_wake(export->moves);
}

static void wake_exports(void *moves) {
    exports_wake(moves);
}

/* While snapshots use all passes this does nothing, and is tried again. */
static void start_stream(struct slot_export *export) {
    struct slot_moves *moves = export->moves;
    dispatch_exclusive_begin(worker_of(export));
    if (!export->is_over && moves->pass == NULL)
        moves->pass = slot_pass_create(moves->cluster->made_of.modules, wake_exports, moves);
    if (!export->is_over && moves->pass != NULL) {
        export->stream =
            slot_stream_create(moves->pass, export->move->slots, export->knows_own_commands);
        move_set_state(export->move, MOVE_SNAPSHOT, NULL);
        set_stream(export, export->stream);
        // A forwarded command that blocks may use several slots, which must be at rest.
        blocking_refuse(worker_of(export), cluster_redirect_blocked, moves->cluster);
    }
    dispatch_exclusive_end(worker_of(export));
}

static void ask_to_begin(struct slot_export *export) {
    const struct slot_move *move = export->move;
    struct slot_words words;
    char source[NODE_ID_LENGTH + 1];
    export->ask_ms = 0;
    bytes_to_text(bytes_of(move->source.text, NODE_ID_LENGTH), source, sizeof(source));
    const char *verb = export->is_requested ? "COMPLY" : "BEGIN";
    slot_words_init(&words,
                    (const char *const[]){"CLUSTER", "SYNCSLOTS", verb, move->name, source, NULL},
                    move->slots);
    resp_client_send(export->client, words.argv, words.argc, on_begun, export);
    slot_words_deinit(&words);
}

static void on_login(void *arg, const struct reply *reply) {
    struct slot_export *export = arg;
    if (!export->is_over && node_client_is_refused(reply))
        fail_with_reply(export, "The target refuses the login", reply);
}

static void on_closed(void *arg, int reason) {
    struct slot_export *export = arg;
    char message[256];
    export->client = NULL;
    if (export->is_over || export->move->state == MOVE_GRANTED) return; // It may claim the slots.
    snprintf(message, sizeof(message), "The connection to the target has ended: %s",
             reason == 0 ? "closed by it" : strerror(reason));
    fail(export, message);
}

static void on_sent(void *arg) {
    struct slot_export *export = arg;
    exports_wake(export->moves);
}

static void on_functions(void *arg, const struct reply *reply) {
    const struct slot_export *export = arg;
    if (reply->kind != REPLY_ERROR) return;
    log_warning("Node %.40s gets its first slots and has refused the functions: %.*s",
                export->move->target.text, BYTES_PRINTED(reply->text));
}

/* Writes the request that loads this node's libraries, if it has any and the target has no slots
 * yet: clients load libraries only on primaries that serve slots. */
static void write_functions(const struct slot_export *export, struct buffer *out) {
    static const char no_libraries[] = "$10\r\n"; // A payload with only its version and checksum.
    const struct bytes words[] = {BYTES_LITERAL("FUNCTION"), BYTES_LITERAL("DUMP")};
    struct cluster *cluster = export->moves->cluster;
    struct bus_node_view target;
    struct buffer dump = {0};
    cluster_lock(cluster);
    bool is_new =
        bus_node_find(cluster->bus, bytes_of(export->move->target.text, NODE_ID_LENGTH), &target) &&
        target.slot_count == 0;
    cluster_unlock(cluster);
    if (is_new && !sharing_is_on(cluster->sharing))
        moves_run_command(export->moves, words, ARRAY_COUNT(words), &dump);
    struct bytes bulk = buffer_view(&dump); // Encoded like an argument of a request.
    if (bytes_start_with(bulk, "$") && !bytes_start_with(bulk, no_libraries)) {
        buffer_append_text(out, "*4\r\n$8\r\nFUNCTION\r\n$7\r\nRESTORE\r\n");
        buffer_append_bytes(out, bulk);
        buffer_append_text(out, "$7\r\nREPLACE\r\n");
    }
    buffer_deinit(&dump);
}

static void connect_target(struct slot_export *export) {
    static const struct resp_client_events events = {.closed = on_closed, .sent = on_sent};
    struct buffer functions = {0};
    export->client = node_client_connect(export->moves->cluster, &export->move->target, &events,
                                         on_login, export);
    if (export->client == NULL) {
        fail(export, "The target's address is unknown");
        return;
    }
    write_functions(export, &functions);
    if (functions.len > 0)
        resp_client_send_encoded(export->client, buffer_view(&functions), on_functions, export);
    buffer_deinit(&functions);
    export->since_ms = clock_monotonic_ms();
    if (export->is_over) return;
    ask_features(export);
    ask_to_begin(export);
}

static struct slot_export *find_number(const struct slot_moves *moves, uint64_t number) {
    struct slot_export *export = moves->exports;
    while (export != NULL && (export->number != number || export->is_over))
        export = export->next;
    return export;
}

/* The slots are marked on the disk. */
struct marked {
    struct slot_moves *moves;
    uint64_t number;
    bool is_durable;
};

static void begin_posted(void *arg) {
    struct marked marked = *(struct marked *)arg;
    mem_free(arg);
    struct slot_export *export = find_number(marked.moves, marked.number);
    if (export == NULL) return;
    if (marked.is_durable) {
        export->told_offset =
            replication_full_offset(marked.moves->cluster->made_of.modules->replication);
        connect_target(export);
    } else {
        fail(export, "Can't write to the disk which slots are on the move");
    }
}

static void on_marked(void *arg, bool is_durable) {
    struct marked *marked = arg;
    marked->is_durable = is_durable;
    loop_post(marked->moves->cluster->made_of.node_loop, begin_posted, marked);
}

static struct slot_export *export_create(struct slot_moves *moves, const uint8_t *slots,
                                         const struct bytes *name) {
    struct slot_export *export = mem_alloc_zero(sizeof(*export));
    char own_name[NODE_ID_LENGTH];
    struct bus_node_view me;
    cluster_lock(moves->cluster);
    rng_hex(&moves->cluster->rng, own_name, sizeof(own_name));
    bus_node_view_at(moves->cluster->bus, 0, &me);
    cluster_unlock(moves->cluster);
    export->moves = moves;
    export->number = ++moves->export_count;
    export->move =
        move_create(moves, name != NULL ? *name : bytes_of(own_name, sizeof(own_name)), slots);
    export->move->is_export = true;
    export->move->source = me.id;
    export->next = moves->exports;
    moves->exports = export;
    return export;
}

void export_start(struct slot_moves *moves, const struct node_id *target, const uint8_t *slots,
                  const struct bytes *name) {
    ASSERT_PARKED();
    struct slot_export *export = export_create(moves, slots, name);
    struct marked *marked = mem_alloc_zero(sizeof(*marked));
    export->is_requested = name != NULL;
    export->move->target = *target;
    *marked = (struct marked){.moves = moves, .number = export->number};
    moves_change_copies(moves, slots, true, on_marked, marked);
}

/* -- the move's entry in the metadata log -- */

static void on_entry_begun(struct cluster *cluster, uint64_t number,
                           const struct bus_answer *answer) {
    struct slot_export *export = find_number(cluster->moves, number);
    char message[256];
    if (export == NULL) return;
    if (!answer_is_success(answer)) {
        snprintf(message, sizeof(message), "The hand-over can't begin: %s", answer_text(answer));
        finish(export, MOVE_FAILED, message);
        return;
    }
    export->entry = ENTRY_BEGUN;
    export->id = answer->epoch;
    exports_wake(export->moves);
}

/* Changes are still being sent meanwhile. */
static void begin_entry(struct slot_export *export) {
    const struct bus_command command = {
        .type = BUS_COMMAND_BEGIN_MOVE,
        .node = bytes_of(export->move->target.text, NODE_ID_LENGTH),
    };
    // A replica that took over without knowing of the move would keep the old keys as strays.
    if (!cluster_confirmation_has_reached(export->moves->cluster->confirmation,
                                          export->told_offset))
        return;
    dispatch_exclusive_begin(worker_of(export));
    if (!export->is_over) {
        export->entry = ENTRY_PENDING;
        moves_tell_bus(export->moves, command, export->move->slots, on_entry_begun, export->number);
    }
    dispatch_exclusive_end(worker_of(export));
}

/* -- on the node's loop -- */

/* Returns whether there is room to go on at once. */
static bool walk(struct slot_export *export) {
    struct slot_stream_state state = slot_stream_state(export->stream);
    size_t unsent = state.ready_bytes + queued(export);
    bool is_ahead = unsent >= AHEAD_BYTES;
    if (is_ahead &&
        !(state.is_wanted && slot_pace_has_room(unsent + state.held_bytes, limit_bytes(export))))
        return false;
    if (slot_stream_walk(export->stream, worker_of(export), WALK_US, is_ahead)) return true;
    if (!slot_stream_state(export->stream).is_aborted)
        move_set_state(export->move, MOVE_STREAM, NULL);
    return false;
}

/* Returns whether the walk goes on at once. */
static bool carry_on(struct slot_export *export) {
    if (export->client == NULL || !export->is_accepted || export->paused_ms != 0) return false;
    if (export->stream == NULL) start_stream(export);
    if (export->stream == NULL) return false;
    bool has_more = export->move->state == MOVE_SNAPSHOT && walk(export);
    if (slot_stream_state(export->stream).is_aborted) {
        fail(export, "The data were flushed or exchanged on the source");
        return false;
    }
    flush(export, false);
    pace_writers(export);
    if (export->is_over) return false;
    if (export->move->state == MOVE_STREAM && !export->asks_ready && is_caught_up(export)) {
        if (export->entry == ENTRY_NONE) begin_entry(export);
        if (export->entry == ENTRY_BEGUN) ask_if_ready(export);
    }
    return has_more;
}

static void export_free(struct slot_export *export) {
    resp_client_close(export->client);
    slot_stream_destroy(export->stream);
    mem_free(export);
}

/* Frees those that are over. Returns whether one of them still has marks to clear. */
static bool reap(struct slot_moves *moves) {
    struct dispatch_worker *worker = moves->cluster->made_of.node_worker;
    bool has_more = false;
    for (struct slot_export *export = moves->exports; export != NULL; export = export->next) {
        if (!export->is_over || export->stream == NULL) continue;
        resp_client_close(export->client);
        export->client = NULL;
        if (slot_stream_walk(export->stream, worker, WALK_US, false)) {
            has_more = true;
            continue;
        }
        dispatch_exclusive_begin(worker);
        slot_stream_destroy(export->stream);
        export->stream = NULL;
        if (slot_pass_release(moves->pass)) moves->pass = NULL;
        dispatch_exclusive_end(worker);
    }
    for (struct slot_export **link = &moves->exports; *link != NULL;) {
        struct slot_export *export = *link;
        if (!export->is_over || export->stream != NULL) {
            link = &export->next;
            continue;
        }
        *link = export->next;
        export_free(export);
    }
    return has_more;
}

static void look_posted(void *arg) {
    struct slot_moves *moves = arg;
    bool has_more = false;
    atomic_store(&moves->is_posted, false);
    for (struct slot_export *export = moves->exports; export != NULL; export = export->next) {
        if (!export->is_over) has_more |= carry_on(export);
    }
    has_more |= reap(moves);
    requests_tend(moves);
    if (has_more) exports_wake(moves);
}

void exports_wake(struct slot_moves *moves) {
    if (!atomic_exchange(&moves->is_posted, true))
        loop_post(moves->cluster->made_of.node_loop, look_posted, moves);
}

void exports_tend(struct slot_moves *moves) {
    uint64_t now_ms = clock_monotonic_ms();
    for (struct slot_export *export = moves->exports; export != NULL; export = export->next) {
        if (export->is_over) continue;
        if (export->move->state == MOVE_GRANTED) {
            look_after_grant(export);
        } else if (export->paused_ms != 0) {
            if (now_ms > export->paused_ms + export->grant_ms)
                fail(export, "The target has not confirmed the last changes in time");
        } else if (export->client != NULL && export->ask_ms != 0 && now_ms >= export->ask_ms) {
            ask_to_begin(export);
        } else if (export->is_accepted) {
            exports_wake(moves);
        }
    }
}

/* -- for the rest of the server; everything is parked -- */

bool exports_have(const struct slot_moves *moves, unsigned slot) {
    const struct slot_export *export = moves->exports;
    while (export != NULL && (export->is_over || !slot_set_has(export->move->slots, slot)))
        export = export->next;
    return export != NULL;
}

uint32_t exports_stop(struct slot_moves *moves, const struct bytes *name, enum move_state state,
                      const char *message) {
    uint32_t count = 0;
    for (struct slot_export *export = moves->exports; export != NULL; export = export->next) {
        if (export->is_over || export->move->state == MOVE_GRANTED ||
            (name != NULL && !bytes_equal_text(*name, export->move->name)))
            continue;
        finish(export, state, message);
        count++;
    }
    return count;
}

void exports_follow(struct slot_moves *moves) {
    for (struct slot_export *export = moves->exports; export != NULL; export = export->next)
        if (!export->is_over) finish_if_decided(export);
}

void exports_destroy(struct slot_moves *moves) {
    while (moves->exports != NULL) {
        struct slot_export *export = moves->exports;
        moves->exports = export->next;
        export_free(export);
    }
    slot_pass_destroy(moves->pass);
}
