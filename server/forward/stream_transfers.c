/* The owner's part in taking watches and WAIT through a planned change (adr/0177).
 *
 * A watch that ends here without a change becomes a *ticket* of two numbers. With it, the next node finds
 * the moment from which it has to look for changes in its recent_changes:
 *
 *     for another node  the epoch and the offset of the departure, which must fit that node's arrival
 *     for this node     the position and the count of transfers when the stream was declined
 */
#include "server/base/clock.h"
#include "server/base/number.h"
#include "server/cluster/routing/transfers.h"
#include "server/dispatch/execution/between_commands.h"
#include "server/dispatch/session/transaction.h"
#include "server/forward/forward_internal.h"
#include "server/waiting/recent_changes.h"
#include "server/waiting/session_host.h"
#include "server/waiting/watches.h"

static const struct command_modules *modules_of(const struct stream *stream) {
    return tunnel_worker(stream->tunnel)->forward->modules;
}

static const struct transfers *transfers_of(const struct stream *stream) {
    return cluster_transfers(modules_of(stream)->cluster);
}

static struct bytes text_of(const struct node_id *node) {
    return bytes_of(node->text, NODE_ID_LENGTH);
}

/* -- ending a watch -- */

static bool is_watching(const struct stream *stream) {
    return stream->session->watches != NULL && !stream->has_ended_watch;
}

static void send_verdict(struct stream *stream, enum watch_verdict verdict) {
    stream->has_ended_watch = verdict != VERDICT_RESUMED;
    if (stream->watch_number != 0)
        note_send(stream->mux_stream, &(struct note){.type = NOTE_WATCH_VERDICT,
                                                     .numbers = {stream->watch_number, verdict}});
}

static void send_ticket(struct stream *stream, struct bytes node, uint64_t first, uint64_t second) {
    const struct session *session = stream->session;
    stream->has_ended_watch = true;
    if (atomic_load(&session->is_dirty) ||
        watch_list_expires_at_ms(session->watches) <= (int64_t)clock_wall_ms()) {
        send_verdict(stream, VERDICT_CHANGED);
    } else if (stream->watch_number != 0) {
        note_send(stream->mux_stream,
                  &(struct note){NOTE_WATCH_TICKET, {stream->watch_number, first, second}, node});
    }
}

void stream_suspend_watch(struct stream *stream) {
    if (!is_watching(stream)) return;
    uint64_t position =
        recent_changes_begin(transaction_recent_changes(modules_of(stream)->dispatcher));
    send_ticket(stream, BYTES_LITERAL(""), position, stream->transfer_count);
}

static uint32_t count_watched_in(const struct session *session, const struct slot_set *slots) {
    struct key key;
    uint32_t count = 0;
    for (const struct watched_key *at = NULL; watch_list_next(session->watches, &at, &key);)
        count += slot_set_has(slots, key.slot);
    return count;
}

/* Ends the watch if one of its slots has left in the transfer with this number, or in a later one. */
static void follow_watch(struct stream *stream, uint64_t number) {
    for (; number < transfers_of(stream)->count && is_watching(stream); number++) {
        const struct slot_transfer *transfer = transfers_at(transfers_of(stream), number);
        if (transfer == NULL) {
            send_verdict(stream, VERDICT_LOST);
            return;
        }
        uint32_t count = count_watched_in(stream->session, &transfer->slots);
        if (count == 0 || transfer->kind == TRANSFER_ARRIVAL) continue;
        if (transfer->kind == TRANSFER_LOSS || count < transaction_watched(stream->session)) {
            send_verdict(stream, VERDICT_LOST);
        } else {
            send_ticket(stream, text_of(&transfer->peer), transfer->epoch, transfer->offset);
        }
    }
}

/* -- resuming a watch -- */

struct resumption {
    const struct note *note;
    struct bytes issuer; /* Empty: this node. */
    uint32_t
        moved_count; /* Keys that are missing here, in slots that move key by key to `target`. */
    struct node_id target;
};

/* The slot's last transfer before the one with this number, which is updated. NULL: none is known. */
static const struct slot_transfer *find_earlier(const struct transfers *transfers, uint16_t slot,
                                                uint64_t *inout_number) {
    const struct slot_transfer *transfer;
    do {
        transfer = transfers_at(transfers, --*inout_number);
    } while (transfer != NULL && !slot_set_has(&transfer->slots, slot));
    return transfer;
}

static enum watch_verdict find_arrival(const struct transfers *transfers,
                                       const struct resumption *resumption, uint16_t slot,
                                       uint64_t *out_position) {
    uint64_t number = transfers->count;
    const struct slot_transfer *arrival = find_earlier(transfers, slot, &number);
    if (arrival == NULL || arrival->kind != TRANSFER_ARRIVAL) return VERDICT_EARLY;
    // Keys may have come, and changed here, during an import that was given up.
    const struct slot_transfer *earlier = find_earlier(transfers, slot, &number);
    bool is_second_import =
        arrival->offset == 0 && earlier != NULL && earlier->kind == TRANSFER_LOSS;
    if (is_second_import || !bytes_equal(resumption->issuer, text_of(&arrival->peer)) ||
        resumption->note->numbers[1] < arrival->epoch ||
        resumption->note->numbers[2] > arrival->offset)
        return VERDICT_LOST;
    *out_position = arrival->position;
    return VERDICT_RESUMED;
}

/* The key's slot is locked. */
static enum watch_verdict resume_key(struct stream *stream, struct resumption *resumption,
                                     uint32_t db, const struct key *key) {
    const struct command_modules *modules = modules_of(stream);
    uint64_t position = resumption->note->numbers[1];
    if (resumption->issuer.len > 0) {
        enum watch_verdict verdict =
            find_arrival(transfers_of(stream), resumption, key->slot, &position);
        if (verdict != VERDICT_RESUMED) return verdict;
    }
    enum key_history history =
        recent_changes_find(transaction_recent_changes(modules->dispatcher), position, db, key);
    if (history == HISTORY_UNKNOWN) return VERDICT_LOST;
    const struct keyspace *keyspace = databases_keyspace(modules->databases, db, key->slot);
    const struct record *record = keyspace_find(keyspace, key);
    int64_t now_ms = (int64_t)clock_wall_ms();
    if (history == HISTORY_CHANGED ||
        (record != NULL && record_has_deadline(record) && record_deadline_ms(record) <= now_ms))
        return VERDICT_CHANGED;
    transaction_watch(modules->dispatcher, stream->session, keyspace, key, now_ms);
    const struct node_id *target = transfers_open_target(modules->cluster, key->slot);
    if (record == NULL && target != NULL) {
        resumption->moved_count++;
        resumption->target = *target;
    }
    return VERDICT_RESUMED;
}

static void resume_watch(struct stream *stream, const struct note *note,
                         const struct request *words) {
    const struct command_modules *modules = modules_of(stream);
    struct dispatch_worker *dispatch =
        network_dispatch_worker(modules->network, tunnel_worker(stream->tunnel)->index);
    struct resumption resumption = {.note = note, .issuer = words->argv[0]};
    enum watch_verdict verdict = VERDICT_RESUMED;
    for (uint32_t i = 1; i + 1 < words->argc && verdict == VERDICT_RESUMED; i += 2) {
        uint64_t db;
        verdict = VERDICT_LOST;
        if (!number_parse_u64(words->argv[i], &db) || db >= databases_count(modules->databases))
            break;
        const struct key key = dispatch_lock_key(dispatch, (uint32_t)db, words->argv[i + 1]);
        verdict = resume_key(stream, &resumption, (uint32_t)db, &key);
        dispatch_unlock_slots(dispatch);
    }
    if (verdict == VERDICT_RESUMED && resumption.issuer.len == 0)
        follow_watch(stream, note->numbers[2]);
    if (stream->has_ended_watch) return;
    if (resumption.moved_count == words->argc / 2) {
        send_ticket(stream, text_of(&resumption.target), transfers_current_epoch(modules->cluster),
                    0);
    } else {
        send_verdict(stream, verdict);
    }
}

void stream_take_watch(struct stream *stream, const struct note *note) {
    struct request words = {0};
    transaction_unwatch(modules_of(stream)->databases, stream->session, false);
    stream_follow_transfers(stream);
    stream->watch_number = note->numbers[0];
    stream->has_ended_watch = false;
    if (note->text.len == 0) return;
    if (forward_parse(note->text, &words) && words.argc >= 3) {
        resume_watch(stream, note, &words);
    } else {
        send_verdict(stream, VERDICT_LOST);
    }
    request_deinit(&words);
}

/* -- writes -- */

bool stream_lacks_writes(const struct stream *stream) {
    return stream->inherited_offset > transfers_of(stream)->promoted_offset;
}

static void follow_writes(struct stream *stream, const struct slot_transfer *transfer) {
    struct forward_worker *worker = tunnel_worker(stream->tunnel);
    struct session *session = stream->session;
    if (transfer->kind == TRANSFER_ARRIVAL) {
        // WAIT covers what the client has written on the former owner.
        session->write_offset = journal_offset(modules_of(stream)->journal);
        session->write_position = journal_log_position(modules_of(stream)->journal);
        return;
    }
    const uint16_t *shards;
    nodes_find_shards(worker, &shards);
    if (transfer->kind == TRANSFER_LOSS || worker->own_slots_sum != 0 || session->origin_id == 0 ||
        stream_lacks_writes(stream))
        return;
    uint64_t offset = transfer->kind == TRANSFER_FAILOVER ? session->write_offset : 0;
    note_send(stream->mux_stream,
              &(struct note){NOTE_HANDED_OVER, {offset}, text_of(&transfer->peer)});
}

/* -- all streams -- */

void stream_follow_transfers(struct stream *stream) {
    const struct transfers *transfers = transfers_of(stream);
    follow_watch(stream, stream->transfer_count);
    while (stream->transfer_count < transfers->count) {
        const struct slot_transfer *transfer = transfers_at(transfers, stream->transfer_count++);
        if (transfer != NULL) follow_writes(stream, transfer);
    }
}

static void follow_on_worker(void *arg) {
    const struct forward_worker *worker = arg;
    if (!loop_is_current(worker->loop)) return; // The server is ending.
    for (struct stream *stream = worker->streams; stream != NULL; stream = stream->next)
        stream_follow_transfers(stream);
}

void streams_note_transfers(void *arg) {
    struct forward *forward = arg;
    for (uint32_t i = 0; i < forward->modules->host->worker_count; i++)
        loop_post(forward->workers[i].loop, follow_on_worker, &forward->workers[i]);
}
