/* How much memory a request needs at each step: while it arrives, when it runs, and for its reply.
 * room.c decides whether it gets that. */
#include "server/base/clock.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/command/entry.h"
#include "server/command/value_bytes.h"
#include "server/dispatch/execution/command_room.h"
#include "server/dispatch/execution/consume.h"
#include "server/dispatch/execution/running.h"
#include "server/dispatch/session/transaction.h"
#include "server/keyspace/memory_options.h"
#include "server/net/clients/client_internal.h"
#include "server/structs/blob.h"

enum {
    GROWTH_SHARE = 8, /* A large buffer grows by this part of its size. */
    LAST_ARGUMENTS_SHARE = 10,
    INPUT_STEP = 256 << 10,
    LISTENER_BYTES =
        256, /* For a channel or key that a client subscribes to, watches or waits for. */
};

static bool only_reads(const struct command *row) {
    return (row->flags & COMMAND_READONLY) != 0 && row->group != GROUP_SCRIPTING;
}

/* Commands such as PFADD or BF.MADD only hash them. */
static bool copies_arguments(const struct command *row) {
    const uint32_t hashing = CATEGORY_HYPERLOGLOG | CATEGORY_BLOOM | CATEGORY_CUCKOO | CATEGORY_CMS;
    return !only_reads(row) && !command_only_removes(row) &&
           !((row->categories & hashing) != 0 && row->arity < 0);
}

/* What a write of `len` bytes takes while it runs: its values, and its effects. A forwarded request is
 * kept until it is answered instead, and may be split or rewritten first. */
static size_t copy_bytes(const struct client *client, size_t len, size_t value_bytes) {
    if (client->session.forwarding == FORWARDING_CLIENT) return len + min_u64(len, value_bytes);
    return value_bytes + command_room_effect_bytes(client->worker->network->modules, len);
}

/* A client may send a whole transaction before it reads, and its queue asks for more than QUEUED takes. */
static bool is_queueing(const struct client *client) {
    return client->session.transaction != NULL && !transaction_view(&client->session).is_failed &&
           client->out.len < transaction_bytes(&client->session);
}

static bool input_may_evict(const struct client *client) {
    return !client_has_backlog(client) || is_queueing(client);
}

/* The process is measured by its resident pages. Granted pages that are not written yet would be
 * granted again, such as those of a reply to the handler that computes it. */
static void make_resident(const struct buffer *buffer) {
    for (size_t at = buffer->len; at < buffer->cap; at += (size_t)getpagesize())
        buffer->data[at] = 0;
}

/* -- input -- */

/* For the buffer of a long request to grow to `cap`. */
static struct pressure_claim claim_of_long_request(struct client *client, size_t cap) {
    enum { ARGUMENT_MIN_BYTES = sizeof("$0\r\n\r\n") - 1 };
    size_t whole = client->in_need + LAST_ARGUMENTS_ROOM;
    const struct request_outline outline = request_outline(buffer_view(&client->in));
    // The worker's vector already has the arguments that it has parsed.
    size_t count = sub_or_zero(min_u64(outline.argc, cap / ARGUMENT_MIN_BYTES),
                               client->worker->batch.requests[0].argc);
    const struct command_table *commands = client->worker->network->modules->commands;
    const struct command *row = command_table_find(commands, outline.name);
    const struct command_entry *container;
    overdrawn_note_arriving(client, command_table_resolve(commands, &outline.name, 1, &container));
    struct pressure_claim claim = {
        .bytes = cap - client->in.cap + count * sizeof(struct bytes),
        .later_bytes = sub_or_zero(whole, cap),
        .may_evict = input_may_evict(client),
    };
    if (whole <= ROOM_LARGE_BYTES || row == NULL) return claim;
    // Keys have been evicted for most of its arguments, so the last ones may go below the floor of data.
    if (client->room.argument_count + 1 >= outline.argc - outline.argc / LAST_ARGUMENTS_SHARE)
        client->room.complete_bytes = client->in.len;
    // The fewest copies that the command can do with. claim_copies knows all arguments.
    bool is_consumed =
        client->session.transaction == NULL && client->session.forwarding != FORWARDING_CLIENT;
    uint32_t in_place = COMMAND_ADOPTS_VALUE | (is_consumed ? COMMAND_CONSUMES_VALUES : 0);
    size_t value = copies_arguments(row) && (row->flags & in_place) == 0 ? whole : 0;
    size_t effect = (row->flags & COMMAND_WRITE) != 0 ? whole : 0;
    claim.copy_bytes = is_consumed ? max_u64(value, copy_bytes(client, effect, 0))
                                   : copy_bytes(client, whole, value);
    // maxmemory will refuse this write, so no key may be evicted for it.
    const struct memory_options *limits = &client->worker->network->types->memory;
    if ((row->flags & COMMAND_DENY_OOM) != 0 && limits->max_bytes > 0 &&
        sub_or_zero(client->in_need, outline.argc * ARGUMENT_FRAME_BYTES) > limits->max_bytes &&
        !pressure_fits(PRESSURE_BURST, claim.bytes + claim.later_bytes))
        claim.copy_bytes = limits->max.whole_bytes;
    if (consume_copies_each(row) && value == 0)
        claim.copy_bytes += sub_or_zero(client->in_need, client->in.len);
    // Until it is trimmed, the buffer counts with its whole size class.
    if ((row->flags & (COMMAND_ADOPTS_VALUE | COMMAND_WRITE)) ==
        (COMMAND_ADOPTS_VALUE | COMMAND_WRITE))
        claim.copy_bytes += sub_or_zero(mem_good_size(whole), max_u64(whole, cap));
    return claim;
}

/* The next size of a long request's buffer, up to the size class of `step_cap`. */
static size_t next_cap(const struct client *client, size_t step_cap) {
    enum { AHEAD_SHARE = 32 };
    size_t whole = client->in_need + LAST_ARGUMENTS_ROOM;
    // A request of many arguments announces its size bit by bit.
    size_t ahead = client->in.len + client->in.len / AHEAD_SHARE + INPUT_STEP;
    return min_u64(mem_good_size(min_u64(whole, step_cap)), max_u64(whole, ahead));
}

bool room_for_stream_input(struct client *client, size_t len) {
    struct buffer *in = &client->in;
    if (len <= in->cap - in->len) return true;
    size_t cap = max_u64(next_cap(client, in->len + len), in->len + len);
    if (!room_claim_now(client, claim_of_long_request(client, cap))) return false;
    buffer_set_cap(in, cap);
    make_resident(in);
    room_count_overdraft(client);
    return true;
}

/* Whether at most a few options follow the argument that is arriving. */
static bool is_at_last_value(const struct client *client) {
    enum { OPTIONS_MAX = 4 };
    return client->session.transaction == NULL && request_outline(buffer_view(&client->in)).argc <=
                                                      client->room.argument_count + 1 + OPTIONS_MAX;
}

/* An announced size can't be trusted, so keys are evicted only for what has arrived. */
enum pressure_verdict room_for_input(struct client *client) {
    struct buffer *in = &client->in;
    if (in->len < in->cap) return PRESSURE_GO;
    bool is_one_request =
        client_may_run(client) && client->in_need > in->len && in->len > 0 && in->data[0] == '*';
    size_t cap = in->len + in->len / GROWTH_SHARE +
                 (in->len < ROOM_FREE_BYTES ? ROOM_FREE_BYTES : READ_BUFFER);
    struct pressure_claim claim = {.bytes = cap - in->cap,
                                   .may_evict = is_one_request && input_may_evict(client)};
    if (is_one_request && client->in_need > READ_BUFFER) {
        // Each step may copy the input, so a request that is small for the bound takes few of them.
        bool is_small = client->in_need <= pressure_share(SHARE_HEAVY_CLIENT);
        bool may_skip_steps =
            is_small && client->in_need > 4 * (size_t)INPUT_STEP && room_is_ample(client->in_need);
        size_t proven = may_skip_steps ? client_proven_bytes(client) : in->len;
        cap =
            next_cap(client, is_small ? 3 * proven + 4 * (size_t)INPUT_STEP : in->len + INPUT_STEP);
        claim = claim_of_long_request(client, cap);
    }
    claim.is_last = is_one_request && is_at_last_value(client);
    bool is_crowded = client->room.has_overdraft || room_is_crowded();
    if (is_crowded && in->cap == 0) {
        if (!client->room.has_overdraft) cap = ROOM_CROWDED_BYTES;
    } else if (is_crowded || cap > 2 * (size_t)ROOM_FREE_BYTES) {
        // More input does not help a client whose commands wait, unless it sends all before it reads.
        bool is_needed = client_may_run(client) || !input_may_evict(client);
        if (!is_needed && !pressure_fits(PRESSURE_BUFFER, cap)) {
            if (!wait_is_for_memory(client->wait) && client->wait != WAIT_BRAKE)
                room_wait(client, cap);
            return PRESSURE_WAIT;
        }
        bool is_batch = !input_may_evict(client) && in->len >= pressure_share(SHARE_PIPELINE) &&
                        in->len < pressure_share(SHARE_BATCH);
        claim.may_evict |= is_batch;
        enum pressure_verdict verdict = is_needed ? room_claim(client, claim) : PRESSURE_GO;
        if (is_batch && verdict == PRESSURE_REFUSE) { // Each of its requests would fit.
            room_wait(client, cap);
            verdict = PRESSURE_WAIT;
        }
        if (wait_is_for_memory(client->wait) || client->wait == WAIT_BRAKE)
            room_enqueue(client); // For its command.
        if (verdict != PRESSURE_GO) return verdict;
    }
    client_grow_input(client, cap);
    make_resident(in);
    room_count_overdraft(client);
    return PRESSURE_GO;
}

/* -- replies -- */

static struct client *owner_of(const struct reply_writer *reply) {
    return (struct client *)((char *)reply->loans - offsetof(struct client, loans));
}

/* Looks again after the allocation, since other workers may have found the same room. */
static bool grow_within_bound(struct client *client, size_t len) {
    size_t cap = client->out.cap;
    size_t growth = len + cap / GROWTH_SHARE;
    if (client->room.has_overdraft || !pressure_fits(PRESSURE_BUFFER, growth)) return false;
    // The running command may have taken the headroom on which the bound rests.
    if (cap + len > ROOM_LARGE_BYTES && !pressure_fits(PRESSURE_WORK, growth)) return false;
    buffer_grow(&client->out, len);
    if (len < ROOM_LARGE_BYTES || pressure_fits(PRESSURE_BUFFER, 0)) return true;
    buffer_set_cap(&client->out, cap > 0 ? cap : 1);
    return false;
}

/* Only the reply of the client's running command may evict keys, and only if the earlier ones are read. */
static bool has_room(const struct client *client, size_t bytes) {
    const struct session *session = &client->session;
    bool may_evict =
        session->is_answering && client->is_in_command &&
        client->room.earlier_output_bytes + client_unsent_bytes(client) + session->reply_from <=
            reply_written_bytes(&session->reply) + ROOM_FREE_BYTES;
    return may_evict ? command_room_make(bytes) : pressure_fits(PRESSURE_WORK, bytes);
}

/* At the normal level nobody has set `may_repeat` ahead of a plain read. */
static bool may_repeat(struct session *session) {
    const struct command_context *context = running_command();
    return session->reply.may_repeat ||
           (session->forwarding == FORWARDING_NONE && context != NULL && !context->in_transaction &&
            only_reads(context->command));
}

bool room_for_reply(const struct reply_writer *reply, size_t len) {
    struct client *client = owner_of(reply);
    struct session *session = &client->session;
    size_t bytes = client->out.len + len;
    size_t reply_bytes = sub_or_zero(reply_written_bytes(reply) + len, session->reply_from);
    // Only a handler's reply can be taken back.
    bool is_of_read = session->is_answering && reply == &session->reply && client->is_in_command &&
                      room_applies(client) && !reply->is_of_write;
    bool may_fail = is_of_read && min_u64(reply_bytes, bytes) > ROOM_FREE_BYTES;
    if ((may_fail || (is_of_read && bytes > ROOM_CROWDED_BYTES &&
                      pressure_level() == PRESSURE_CRITICAL && room_is_crowded())) &&
        may_repeat(session)) {
        if (grow_within_bound(client, len)) return true;
        session->reply.may_repeat = true;
        return false;
    }
    // Asking also gives back the pages of what a write has removed.
    size_t growth = len + client->out.cap / GROWTH_SHARE;
    bool is_heavy = bytes > pressure_cap(SHARE_HEAVY_CLIENT, COMMAND_ROOM_STEP);
    if (is_heavy && !has_room(client, growth) &&
        ((may_fail && reply_bytes > pressure_request_size()) ||
         !pressure_fits(PRESSURE_FINISH, growth)))
        return false;
    buffer_grow(&client->out, len);
    if (is_heavy) make_resident(&client->out);
    // The short replies of one pipeline can fill the process before its worker looks again.
    if (bytes > ROOM_FREE_BYTES) room_level();
    return true;
}

/* Measures the level, since the replies of one event-loop iteration can fill the process. */
void room_note_reply(struct client *client, const struct command_entry *entry) {
    if (room_applies(client) && !client->is_dying && entry != NULL && !only_reads(entry->row) &&
        room_level() != PRESSURE_NORMAL)
        overdrawn_note_reply(client, entry);
}

void room_note_lack(struct client *client) {
    struct reply_writer *reply = &client->session.reply;
    // The figure is an estimate, and the value may grow meanwhile.
    client->room.reply_bytes =
        reply->lacking_bytes + reply->lacking_bytes / 32 +
        (reply->lacking_bytes < READ_BUFFER ? reply->lacking_bytes : READ_BUFFER);
    reply->lacking_bytes = 0;
    reply->may_repeat = false;
    if (client->out.len > 0) buffer_set_cap(&client->out, client->out.len);
    room_wait(client, client->room.reply_bytes);
}

static enum pressure_verdict claim_reply(struct client *client) {
    size_t bytes = client->room.reply_bytes;
    enum pressure_verdict verdict = room_claim(
        client, (struct pressure_claim){
                    .bytes = bytes, .may_evict = !client_has_backlog(client), .is_reply = true});
    if (verdict == PRESSURE_GO && client->out.cap < client->out.len + bytes) {
        // A command on another worker may have been granted the same memory since the verdict.
        ledger_reserve(bytes);
        if (bytes >= COMMAND_ROOM_STEP && !pressure_fits(PRESSURE_FINISH, bytes)) {
            ledger_reserve(0);
            room_wait(client, bytes);
            return PRESSURE_WAIT;
        }
        buffer_set_cap(&client->out, client->out.len + bytes);
        make_resident(&client->out);
        ledger_reserve(0);
        room_count_overdraft(client);
    }
    if (verdict != PRESSURE_WAIT) client->room.reply_bytes = 0;
    return verdict;
}

/* -- commands -- */

static bool transaction_only_reads(const struct session *session) {
    for (uint32_t i = 0; i < transaction_queued(session); i++) {
        if (!only_reads(transaction_command_at(session, i).entry->row)) return false;
    }
    return true;
}

static enum pressure_verdict claim_queue(struct client *client, size_t len) {
    size_t queued = transaction_bytes(&client->session);
    if (transaction_queued(&client->session) == 0)
        client->room.queue_bytes = room_is_crowded() ? ROOM_CROWDED_BYTES : ROOM_FREE_BYTES;
    if (queued + len <= client->room.queue_bytes || transaction_view(&client->session).is_failed)
        return PRESSURE_GO;
    size_t step =
        len + min_u64(queued / GROWTH_SHARE, pressure_share(SHARE_LAST_MARGIN)) + ROOM_FREE_BYTES;
    struct pressure_claim claim = {.bytes = step, .may_evict = true};
    // It is refused once it is clear that EXEC would find no room for the copies.
    if (client->room.has_overdraft)
        claim.copy_bytes = copy_bytes(client, transaction_write_bytes(&client->session),
                                      transaction_value_bytes(&client->session));
    enum pressure_verdict verdict = room_claim(client, claim);
    if (verdict != PRESSURE_GO) return verdict;
    client->room.queue_bytes = queued + step;
    ledger_reserve(len);
    // Or the command would be larger than the bound of data that its own claim has left.
    if (len >= pressure_share(LEDGER_DATA) / 2) room_hand_over(client);
    return verdict;
}

static size_t request_copy_bytes(struct client *client, const struct command_request *request) {
    const struct command *row = request->entry->row;
    size_t len = request->wire.len;
    bool runs_here = client->session.forwarding != FORWARDING_CLIENT;
    if (runs_here && row->group == GROUP_CONNECTION) len = 0; // Such commands have no effect.
    if (runs_here && !copies_arguments(row)) {
        size_t key_bytes =
            (row->flags & COMMAND_DENY_OOM) != 0 && request->argc > 1 ? request->argv[1].len : 0;
        return only_reads(row) ? 0 : copy_bytes(client, len, key_bytes);
    }
    size_t copied =
        copy_bytes(client, len, command_value_bytes(row, request->argv, request->argc, SIZE_MAX));
    struct blob_offer *input = client->session.input;
    if (input == NULL) return copied;
    bool lacks_room = pressure_headroom(PRESSURE_BURST, copied) < copied;
    // A value stays only in a buffer of about its size.
    size_t adopted_min = sub_or_zero(client->in.cap, client->in.cap / GROWTH_SHARE);
    size_t bytes = copy_bytes(client, len,
                              command_value_bytes(row, request->argv, request->argc, adopted_min));
    if (bytes < copied && input->block != NULL) {
        input->is_needed = lacks_room;
        return bytes;
    }
    // These may grow while they run, and MONITOR has seen them before they are consumed.
    lacks_room |= len > pressure_share(SHARE_UNASKED) &&
                  (row->class == COMMAND_CLASS_SCRIPT || copy_bytes(client, len, 0) > 0);
    return lacks_room && runs_here
               ? consume_begin(client->worker->dispatch, &client->session, request, copied)
               : copied;
}

/* For arguments that the server keeps outside the keyspace, beyond request_copy_bytes. */
static size_t name_bytes(const struct client *client, const struct command_request *request) {
    const struct command *row = request->entry->row;
    // An option's value is checked, applied, and kept for a rollback.
    if ((row->flags & (COMMAND_ADMIN | COMMAND_WRITE | COMMAND_MAY_REPLICATE)) == COMMAND_ADMIN &&
        row->group == GROUP_SERVER)
        return 3 * request->wire.len;
    size_t listeners = (size_t)request->argc * LISTENER_BYTES;
    // A tracked prefix is in two tables.
    if (row->group == GROUP_CONNECTION && request->argc > 3) return listeners + request->wire.len;
    // A blocked client keeps its command. A subscription is in two tables, and in its reply.
    const uint32_t subscribes = COMMAND_PUBSUB | COMMAND_NO_SCRIPT;
    if ((row->flags & COMMAND_BLOCKING) != 0 || (row->flags & subscribes) == subscribes)
        return listeners + ((row->flags & COMMAND_WRITE) != 0 ? 1 : 2) * request->wire.len;
    if (only_reads(row) && client->session.tracking != NULL && request->entry->has_keys &&
        request->argc > 1)
        return request->has_key ? request->argv[1].len : listeners + request->wire.len;
    if ((row->flags & COMMAND_PUBSUB) == 0)
        return (row->flags & COMMAND_TRANSACTION) != 0 ? listeners : 0;
    // The cluster bus copies a message. Its subscribers would be closed if it left no headroom.
    return listeners + pressure_cap(SHARE_MARGIN, request->wire.len) +
           (client->worker->network->modules->is_cluster ? request->wire.len : 0);
}

static enum pressure_verdict claim_copies(struct client *client,
                                          const struct command_request *request) {
    const struct session *session = &client->session;
    const struct command *row = request->entry->row;
    bool is_forwarded = session->forwarding == FORWARDING_CLIENT;
    size_t bytes = 0;
    if (session->transaction != NULL && command_is_exec(row)) {
        size_t len = is_forwarded ? transaction_bytes(session) : transaction_write_bytes(session);
        if (len < ROOM_LARGE_BYTES || transaction_view(session).is_failed) return PRESSURE_GO;
        bytes = copy_bytes(client, len, transaction_value_bytes(session));
    } else {
        if (request->wire.len < ROOM_LARGE_BYTES) return PRESSURE_GO;
        bytes = request_copy_bytes(client, request);
        if (request->entry->has_keys && !request->has_key)
            bytes += request->argc / max_u64((uint64_t)row->keys[0].step, 1) * sizeof(struct key);
        // Handlers such as HDEL's, and those with options such as XADD's, rearrange the arguments in a vector of their own.
        if (request->has_key && (row->flags & COMMAND_WRITE) != 0 &&
            ((row->flags & COMMAND_CONSUMES_VALUES) == 0 || row->arity < -4))
            bytes += request->argc * sizeof(struct bytes);
        bytes += name_bytes(client, request);
    }
    enum pressure_verdict verdict =
        bytes < ROOM_FREE_BYTES
            ? PRESSURE_GO
            : room_claim(client, (struct pressure_claim){.bytes = bytes, .may_evict = true});
    if (verdict == PRESSURE_GO) ledger_reserve(bytes);
    if (verdict == PRESSURE_GO &&
        ((row->flags & COMMAND_DENY_OOM) != 0 || row->class == COMMAND_CLASS_SCRIPT))
        room_hand_over(client);
    return verdict;
}

/* While unread replies take the headroom, their clients add no more. Only the reply of a read can be
 * taken back. So once a reply of another command has exceeded the bound, its further calls take turns. */
static bool must_wait_for_readers(struct client *client, const struct command_request *request) {
    const struct command *row = request->entry->row;
    const struct session *session = &client->session;
    bool is_behind =
        (client_has_backlog(client) || client->room.unsent_bytes > 0) && !is_queueing(client);
    bool is_compound = session->transaction == NULL
                           ? row->class == COMMAND_CLASS_SCRIPT
                           : command_is_exec(row) && !transaction_only_reads(session);
    bool takes_turns = (session->transaction == NULL || is_compound) &&
                       !client->room.has_overdraft &&
                       overdrawn_has_command(client->worker->network, request);
    if ((is_behind || takes_turns) && room_level() != PRESSURE_NORMAL &&
        (is_behind || !overdrawn_lets_pass(client, TRANSFER_REPLY)))
        return room_wait(client, 0) < ROOM_PATIENCE_MS || is_behind;
    // command_room_admit_writes would refuse the command, for memory that other clients will give back.
    return is_compound && pressure_level() == PRESSURE_CRITICAL &&
           room_returning_bytes() > ROOM_LARGE_BYTES &&
           !pressure_fits(PRESSURE_FINISH, 3 * (size_t)COMMAND_ROOM_STEP / 2) &&
           room_wait(client, 0) < ROOM_PATIENCE_MS;
}

/* A client may send a whole pipeline before it reads. Its reads are then cheaper to keep than their
 * replies, until it is stuck because there is no room for more of them. */
static bool must_keep_request(struct client *client) {
    size_t most = pressure_share(SHARE_PIPELINE);
    bool can_keep =
        client->transport.wants_input || client->is_input_over || client->room.stalled_ms == 0;
    if (client->in.len < most || client->out.len < most) return false;
    // Its input may have taken the overdraft, so the bound of clients would stop it too late.
    if (!can_keep && pressure_headroom(PRESSURE_WORK, 0) > client->out.cap / GROWTH_SHARE)
        return false;
    room_wait(client, 0);
    return true;
}

/* Watches, subscriptions and tracked prefixes. The commands that end the first two need no argument. */
static bool overfills_session(struct client *client, const struct command_request *request) {
    const struct command *row = request->entry->row;
    bool adds = (row->flags & (COMMAND_PUBSUB | COMMAND_TRANSACTION)) != 0
                    ? row->arity == -2
                    : row->group == GROUP_CONNECTION && request->argc > 3;
    return adds && client->session.kept_bytes > ROOM_LARGE_BYTES && !client_may_keep_more(client);
}

/* maxmemory does not stop commands such as RENAME, EXPIRE or ACL SETUSER, though they can add data. */
static bool overfills_data(const struct command *row) {
    bool only_deletes = (row->keys[0].flags & KEY_DELETE) != 0 && row->keys[1].flags == 0;
    bool adds = row->keys[0].flags == 0 ? strcmp(row->name, "setuser") == 0
                                        : (command_memory_flags(row->flags) &
                                           (COMMAND_WRITE | COMMAND_DENY_OOM)) == COMMAND_WRITE &&
                                              !only_deletes;
    return adds &&
           ledger_bytes(LEDGER_DATA) >
               pressure_share(LEDGER_DATA) + pressure_share(SHARE_LAST_MARGIN) &&
           !pressure_fits(PRESSURE_WORK, 1);
}

bool room_brake_delays(const struct client *client, const struct command_request *request) {
    const struct session *session = &client->session;
    // The source of a slot move sends only a window ahead, so it waits like any other writer.
    bool is_import = session->kind == SESSION_IMPORTER;
    // The writes of a forwarding client run in other sessions. A large request frees memory by running.
    if (request->entry == NULL || (session->kind != SESSION_NORMAL && !is_import) ||
        exclusive_is_mine() || session->forwarding == FORWARDING_CLIENT ||
        wait_is_for_memory(client->last_wait) || client->room.has_overdraft)
        return false;
    uint64_t flags = command_memory_flags(request->entry->row->flags);
    if (session->transaction != NULL) {
        flags = command_is_exec(request->entry->row) ? transaction_flags(session) : 0;
    } else if ((flags & COMMAND_BLOCKING) != 0) {
        return false; // Its client may leave meanwhile, and an element pushed later would be lost.
    }
    if ((flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE)) == 0) return false;
    bool adds_data = (flags & COMMAND_DENY_OOM) != 0 ||
                     (flags & (COMMAND_MAY_REPLICATE | COMMAND_PUBSUB)) == COMMAND_MAY_REPLICATE;
    // A long request asks for its memory, and frees as much by running.
    size_t long_bytes = is_import ? COMMAND_ROOM_STEP : ROOM_LARGE_BYTES;
    uint32_t rate = pressure_write_rate(adds_data && request->wire.len < long_bytes);
    if (rate == BRAKE_FULL_RATE) return false;
    uint64_t now_ms = clock_monotonic_ms();
    return brake_delays(rate, now_ms,
                        client->last_wait == WAIT_NONE ? 0 : now_ms - client->wait_since_ms);
}

enum pressure_verdict room_for_command(struct client *client,
                                       const struct command_request *request) {
    struct session *session = &client->session;
    if (UNLIKELY(request->entry == NULL)) return PRESSURE_GO;
    const struct command *row = request->entry->row;
    overdrawn_note_arriving(client, NULL);
    client->room.argument_count = request->argc;
    client->room.complete_bytes = request->wire.len + request->argc * sizeof(struct bytes) +
                                  (command_is_exec(row) ? transaction_bytes(session) : 0);
    room_count_overdraft(client);
    if (pressure_level() != PRESSURE_NORMAL && must_wait_for_readers(client, request))
        return PRESSURE_WAIT;
    if (overfills_session(client, request))
        return room_wait(client, 0) < ROOM_PATIENCE_MS || session->awaits_owners ? PRESSURE_WAIT
                                                                                 : PRESSURE_REFUSE;
    if (pressure_level() == PRESSURE_CRITICAL && session->forwarding != FORWARDING_CLIENT &&
        overfills_data(row))
        return room_can_evict(client->worker->network) && room_wait(client, 0) < ROOM_PATIENCE_MS
                   ? PRESSURE_WAIT
                   : PRESSURE_REFUSE;
    if (session->transaction == NULL) {
        session->reply.may_repeat = only_reads(row);
        if (client->out.len > READ_BUFFER && only_reads(row) && must_keep_request(client))
            return PRESSURE_WAIT;
    } else if (command_is_exec(row)) {
        session->reply.may_repeat = transaction_only_reads(session);
    } else if ((row->flags & COMMAND_TRANSACTION) == 0) {
        return claim_queue(client, request->wire.len + request->argc * sizeof(struct bytes));
    }
    return client->room.reply_bytes > 0 ? claim_reply(client) : claim_copies(client, request);
}
