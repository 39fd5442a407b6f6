/* How much memory a request needs at each step: while it arrives, when it runs, and for its reply.
 * room.c decides whether it gets that. */
#include "server/base/mem.h"
#include "server/command/entry.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/execution/growth_pause.h"
#include "server/dispatch/session/transaction.h"
#include "server/journal/journal.h"
#include "server/net/clients/client_internal.h"

enum {
    GROWTH_SHARE = 8, /* A large buffer grows by this part of its size. */
    INPUT_STEP = 256 << 10,
    LARGE_BYTES = 256 << 10, /* The copies of a smaller request fit into the margin. */
};

/* Replies that a client has not read are no reason to evict keys. */
static bool has_backlog(const struct client *client) {
    return client_unsent_bytes(client) > ROOM_FREE_BYTES;
}

/* -- copies -- */

/* Whether the value of this request stays in the buffer in which it arrives (blob_adopt). */
static bool is_adopted(struct bytes request) {
    static const char *const names[] = {"$3\r\nset\r", "$5\r\nsetex\r", "$5\r\nsetnx\r",
                                        "$6\r\npsetex\r", "$6\r\ngetset\r"};
    enum { NAME_AT = sizeof("*3\r\n") - 1 };
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        size_t len = strlen(names[i]);
        if (request.len >= NAME_AT + len &&
            bytes_equal_text_nocase(bytes_of(request.data + NAME_AT, len), names[i]))
            return true;
    }
    return false;
}

/* How often the arguments of a write are copied while it runs: into the value, its effects, the
 * replication stream and the append-only buffer. */
static size_t copy_count(const struct client *client, struct bytes request) {
    const struct journal *journal = client->worker->network->modules->journal;
    // A forwarded request is kept until it is answered. Some are split or rewritten first.
    if (client->session.forwarding == FORWARDING_CLIENT) return is_adopted(request) ? 1 : 2;
    size_t count = is_adopted(request) && client->room.spill == NULL ? 0 : 1;
    if (journal == NULL || !journal_is_wanted(journal)) return count;
    return count + 1 + journal_has_backlog(journal) + journal_is_logged(journal);
}

/* -- input -- */

/* Whether a request may still announce long arguments. O(arguments) */
static bool has_unknown_size(struct bytes request) {
    struct request_skip skip = {.arguments_left = REQUEST_SKIP_ALL};
    size_t len = 0;
    return !is_adopted(request) && request_skip(&skip, request, &len) == REQUEST_INCOMPLETE &&
           skip.arguments_left > 0;
}

/* An announced size can't be trusted, so keys are evicted only for what has arrived. */
enum room_verdict room_for_input(struct client *client) {
    struct buffer *in = &client->in;
    if (in->len < in->cap) return ROOM_GRANTED;
    if (client_has_long_request(client) && !room_fits(0, client->in_need) &&
        has_unknown_size(buffer_view(in)) && room_spill_request(client)) {
        room_end_wait(client);
        return ROOM_REFUSED;
    }
    bool is_one_request =
        client_may_run(client) && client->in_need > in->len && in->len > 0 && in->data[0] == '*';
    size_t cap = in->len + in->len / GROWTH_SHARE +
                 (in->len < ROOM_FREE_BYTES ? ROOM_FREE_BYTES : READ_BUFFER);
    struct room_claim claim = {.may_evict = is_one_request && !has_backlog(client)};
    // A request of many arguments announces its size bit by bit.
    if (is_one_request && client->in_need > READ_BUFFER) {
        size_t whole = client->in_need + LAST_ARGUMENTS_ROOM;
        bool is_roomy = room_fits(ledger_bound(LEDGER_CLIENTS) / 2, whole);
        size_t most = is_roomy ? 3 * in->len + 4 * (size_t)INPUT_STEP : cap + INPUT_STEP;
        if (whole > most + most / GROWTH_SHARE) {
            cap = most;
        } else if (whole - in->len >= in->len / GROWTH_SHARE) {
            cap = whole;
        }
        // The ledger counts a block by its size class. Unless each step does so, too, a request
        // that seemed to fit is refused halfway.
        if (cap < whole) cap = mem_good_size(cap) < whole ? mem_good_size(cap) : whole;
        if (mem_good_size(whole) > mem_good_size(cap))
            claim.later_bytes = mem_good_size(whole) - mem_good_size(cap);
        if (whole > LARGE_BYTES) claim.later_bytes += whole * copy_count(client, buffer_view(in));
    }
    claim.extra_bytes = (is_one_request ? mem_good_size(cap) : cap) - in->cap;
    if (cap > 2 * (size_t)ROOM_FREE_BYTES) {
        // More input does not help a client whose commands wait, unless it sends all before it reads.
        bool is_needed = client_may_run(client) || has_backlog(client);
        if (!is_needed && !room_fits(room_bounded_bytes(client->worker->network), cap)) {
            if (client->room.link == NULL || !client->is_put_aside) room_wait(client, cap);
            return ROOM_LATER;
        }
        bool command_waits = client->room.link != NULL && client->is_put_aside;
        enum room_verdict verdict = is_needed ? room_claim(client, claim) : ROOM_GRANTED;
        if (command_waits && client->room.link == NULL)
            room_wait(client, client->room.wanted_bytes);
        if (verdict != ROOM_GRANTED) return verdict;
    }
    buffer_set_cap(in, cap);
    return ROOM_GRANTED;
}

/* -- replies -- */

static struct client *owner_of(const struct reply_writer *reply) {
    return (struct client *)((char *)reply->loans - offsetof(struct client, loans));
}

/* Looks again after the allocation, since other workers may have found the same room. */
static bool grow_within_bound(struct client *client, size_t len) {
    const struct network *network = client->worker->network;
    size_t cap = client->out.cap;
    size_t growth = len + cap / GROWTH_SHARE;
    if (client->room.has_overdraft || !room_fits(room_bounded_bytes(network), growth)) return false;
    buffer_grow(&client->out, len);
    if (len < LARGE_BYTES || room_fits(room_bounded_bytes(network), 0)) return true;
    buffer_set_cap(&client->out, cap > 0 ? cap : 1);
    return false;
}

/* Only the reply of the client's running command may evict keys, and only if the earlier ones are read. */
static bool has_room(const struct client *client, size_t bytes) {
    const struct session *session = &client->session;
    bool may_evict = session->is_answering && client->is_in_command &&
                     client_unsent_bytes(client) + session->reply_from <=
                         reply_written_bytes(&session->reply) + ROOM_FREE_BYTES;
    return may_evict ? command_room_make(bytes) : ledger_headroom(bytes) >= bytes;
}

bool room_for_reply(const struct reply_writer *reply, size_t len) {
    struct client *client = owner_of(reply);
    const struct session *session = &client->session;
    size_t bytes = client->out.len + len;
    // Only a handler's reply can be taken back.
    bool may_fail = session->is_answering && reply == &session->reply && client->is_in_command &&
                    room_applies(client) && !reply->is_of_write &&
                    reply_written_bytes(reply) + len > session->reply_from + ROOM_FREE_BYTES &&
                    bytes > ROOM_FREE_BYTES;
    if (may_fail && reply->may_repeat) return grow_within_bound(client, len);
    bool is_of_write = session->is_answering && reply->is_of_write &&
                       reply_written_bytes(reply) + len > session->reply_from + LARGE_BYTES;
    bool is_of_script = may_fail && session->command->class == COMMAND_CLASS_SCRIPT;
    if (bytes > LARGE_BYTES && (is_of_script || is_of_write))
        atomic_store(&client->worker->network->room.has_large_script_reply, true);
    // Asking also gives back the pages of what a write has removed.
    size_t growth = len + client->out.cap / GROWTH_SHARE;
    if (bytes > ledger_bound(LEDGER_CLIENTS) / 4 && !has_room(client, growth) && may_fail)
        return false;
    buffer_grow(&client->out, len);
    // The short replies of one pipeline can fill the process before its worker looks again.
    if (bytes > LARGE_BYTES) room_is_short(client->worker->network);
    return true;
}

void room_note_lack(struct client *client) {
    struct reply_writer *reply = &client->session.reply;
    // The figure is an estimate, and the value may grow meanwhile.
    client->room.reply_bytes =
        reply->lacking_bytes + reply->lacking_bytes / 32 +
        (reply->lacking_bytes < READ_BUFFER ? reply->lacking_bytes : READ_BUFFER);
    reply->lacking_bytes = 0;
    if (client->out.len > 0) buffer_set_cap(&client->out, client->out.len);
    room_wait(client, client->room.reply_bytes);
}

static enum room_verdict claim_reply(struct client *client) {
    size_t bytes = client->room.reply_bytes;
    enum room_verdict verdict = room_claim(
        client, (struct room_claim){.extra_bytes = bytes, .may_evict = !has_backlog(client)});
    if (verdict == ROOM_GRANTED && client->out.cap < client->out.len + bytes)
        buffer_set_cap(&client->out, client->out.len + bytes);
    if (verdict != ROOM_LATER) client->room.reply_bytes = 0;
    return verdict;
}

/* -- commands -- */

static bool only_reads(const struct command *row) {
    return (row->flags & COMMAND_READONLY) != 0 && row->group != GROUP_SCRIPTING;
}

static bool transaction_only_reads(const struct session *session) {
    for (uint32_t i = 0; i < transaction_queued(session); i++) {
        if (!only_reads(transaction_command_at(session, i).entry->row)) return false;
    }
    return true;
}

static enum room_verdict claim_queue(struct client *client, struct bytes request) {
    size_t queued = transaction_bytes(&client->session);
    if (transaction_queued(&client->session) == 0) client->room.queue_bytes = ROOM_FREE_BYTES;
    if (queued + request.len <= client->room.queue_bytes ||
        transaction_view(&client->session).is_failed)
        return ROOM_GRANTED;
    if (!room_fits(0, queued + request.len)) {
        room_spill_transaction(client);
        queued = transaction_bytes(&client->session);
        client->room.queue_bytes = 0;
    }
    size_t step = request.len + queued / GROWTH_SHARE + ROOM_FREE_BYTES;
    struct room_claim claim = {.extra_bytes = step,
                               .later_bytes = transaction_spilled_bytes(&client->session),
                               .may_evict = true};
    // It is refused once it is clear that EXEC would find no room for the copies.
    size_t copies =
        transaction_write_bytes(&client->session) * copy_count(client, (struct bytes){0});
    if (client->room.has_overdraft && copies > claim.later_bytes) claim.later_bytes = copies;
    enum room_verdict verdict = room_claim(client, claim);
    if (verdict == ROOM_GRANTED) client->room.queue_bytes = queued + step;
    return verdict;
}

static enum room_verdict claim_copies(struct client *client, const struct command_request *request,
                                      size_t bytes) {
    if (bytes < LARGE_BYTES) return ROOM_GRANTED;
    bytes *= copy_count(client, request->wire);
    enum room_verdict verdict =
        bytes == 0
            ? ROOM_GRANTED
            : room_claim(client, (struct room_claim){.extra_bytes = bytes, .may_evict = true});
    if (verdict == ROOM_GRANTED && (request->entry->row->flags & COMMAND_DENY_OOM) != 0)
        room_hand_over(client);
    return verdict;
}

/* Writes, messages and scripts add to the memory of clients in ways that nobody can ask for ahead. So they
 * wait while memory is short, long enough for stalled clients to be closed. */
static bool must_let_others_read(struct client *client, const struct command_request *request) {
    const struct session *session = &client->session;
    const struct command *row = request->entry->row;
    if (has_backlog(client) || client->room.unsent_bytes > 0) {
        if (!room_is_short(client->worker->network)) return false;
        room_wait(client, 0);
        return true;
    }
    bool adds = (row->flags & (COMMAND_DENY_OOM | COMMAND_MAY_REPLICATE)) != 0 ||
                row->class == COMMAND_CLASS_SCRIPT || session->kept_bytes > LARGE_BYTES;
    if (session->transaction != NULL) adds = command_is_exec(row);
    bool frees = client->room.has_overdraft || request->wire.len + transaction_bytes(session) +
                                                       transaction_spilled_bytes(session) >
                                                   ROOM_FREE_BYTES;
    return adds && !frees && room_is_short(client->worker->network) &&
           room_wait(client, 0) < 2 * (uint64_t)ROOM_STALLED_MS;
}

/* Messages, and the replies of scripts and of transactions that write, can't be taken back. So once they have
 * piled up, as `has_cause` says, the commands that make them wait early. */
static bool must_wait_early(struct client *client, _Atomic bool *has_cause) {
    if (LIKELY(!atomic_load_explicit(has_cause, memory_order_relaxed)) ||
        client->room.has_overdraft)
        return false;
    uint64_t allowed = ledger_bound(LEDGER_CLIENTS) / 2;
    // Large requests that wait here would themselves keep the account full.
    uint64_t patience_ms =
        client->in.cap + transaction_bytes(&client->session) > 2 * (size_t)READ_BUFFER
            ? ROOM_LOOK_MS
            : 2 * ROOM_STALLED_MS;
    const struct network *network = client->worker->network;
    if (room_bounded_bytes(network) > allowed ||
        (client->result_bytes == 0 && room_is_taken_by_results(network))) {
        worker_free_spares(client->worker);
        if (room_wait(client, 0) < patience_ms) return true;
    }
    atomic_store(has_cause, false);
    return false;
}

/* A client may send a whole pipeline before it reads. Its reads are then cheaper to keep than their
 * replies, until it is stuck because there is no room for more of them. */
static bool must_keep_request(struct client *client) {
    size_t bound = ledger_bound(LEDGER_CLIENTS);
    bool can_keep =
        client->transport.wants_input || client->is_input_over || client->room.stalled_ms == 0;
    if (client->in.len < bound / 8 || client->out.len < bound / 8) return false;
    // Its input may have taken the overdraft, so the bound of clients would stop it too late.
    if (!can_keep && ledger_headroom(0) > client->out.cap / GROWTH_SHARE) return false;
    room_wait(client, 0);
    return true;
}

/* Few writes run between two pauses. The queue gives each writer of a worker its turn. */
static bool must_wait_for_pause(struct client *client, const struct command *row) {
    return UNLIKELY(growth_pause_left_us(client->worker->network->dispatcher) > 0) &&
           (row->flags & COMMAND_PUBSUB) == 0 &&
           throttle_may_delay(&client->session, row, COMMAND_DENY_OOM | COMMAND_MAY_REPLICATE) &&
           room_wait(client, 0) < 2 * (uint64_t)ROOM_STALLED_MS;
}

enum room_verdict room_for_command(struct client *client, const struct command_request *request) {
    struct session *session = &client->session;
    struct network_room *shared = &client->worker->network->room;
    if (UNLIKELY(request->entry == NULL)) return ROOM_GRANTED;
    const struct command *row = request->entry->row;
    if (UNLIKELY(atomic_load_explicit(&shared->is_short, memory_order_relaxed)) &&
        must_let_others_read(client, request))
        return ROOM_LATER;
    if (must_wait_for_pause(client, row)) return ROOM_LATER;
    const uint32_t publishes = COMMAND_PUBSUB | COMMAND_MAY_REPLICATE;
    if (UNLIKELY((row->flags & publishes) == publishes) && session->transaction == NULL &&
        must_wait_early(client, &shared->has_lagging_subscriber))
        return ROOM_LATER;
    bool is_compound = session->transaction == NULL
                           ? row->class == COMMAND_CLASS_SCRIPT
                           : command_is_exec(row) && !transaction_only_reads(session);
    if (is_compound && must_wait_early(client, &shared->has_large_script_reply)) return ROOM_LATER;
    size_t bytes = request->wire.len;
    bool is_forwarded = session->forwarding == FORWARDING_CLIENT;
    if (LIKELY(session->transaction == NULL)) {
        session->reply.may_repeat = only_reads(row);
        if (UNLIKELY(client->out.len > READ_BUFFER) && only_reads(row) && must_keep_request(client))
            return ROOM_LATER;
    } else if (command_is_exec(row)) {
        session->reply.may_repeat = transaction_only_reads(session);
        bytes = transaction_write_bytes(session);
        if (is_forwarded && !transaction_view(session).is_failed)
            bytes = transaction_bytes(session) + transaction_spilled_bytes(session);
    } else if ((row->flags & COMMAND_TRANSACTION) == 0) {
        return claim_queue(client, request->wire);
    }
    if (UNLIKELY(client->room.reply_bytes > 0)) return claim_reply(client);
    return session->reply.may_repeat && !is_forwarded ? ROOM_GRANTED
                                                      : claim_copies(client, request, bytes);
}
