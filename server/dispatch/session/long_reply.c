#include "server/dispatch/session/long_reply.h"

#include "server/base/ledger.h"
#include "server/base/mem.h"
#include "server/base/pressure/pressure.h"
#include "server/dispatch/execution/guard_internal.h"
#include "server/waiting/session_host.h"

enum {
    PIECE = 64 * 1024,
    REPEATED_AT_ONCE_MAX = 32 * 1024 * 1024, /* Of random picks, where a reply can't be long. */
};

/* A value as it was before a change, for one or more readers. */
struct value_copy {
    struct record *record;
    size_t bytes;
    _Atomic uint32_t reader_count;
};

/* Covered by the lock of its key's slot, but for what says otherwise. */
struct long_reply {
    struct long_reply *next; /* In its slot, while the walk is not over. */
    struct long_reply **link;
    struct reply_walk walk;
    struct dispatcher *dispatcher;
    struct dispatch_worker *owner; /* The session's, once the reply has left the pool. */
    uint64_t session_id;
    struct keyspace *keyspace;
    struct key key;                    /* The name follows this struct. */
    _Atomic(struct value_copy *) copy; /* NULL: the walk reads the key itself. */
    bool is_over;                      /* The walk has ended. */
    bool is_linked;
    bool is_cut;                 /* More was gathered than may wait for the session. */
    bool is_delayed;             /* Copying waits for a wake-up. The owner's. */
    _Atomic bool is_wanted;      /* A write to the key waits. */
    _Atomic bool gives_way;      /* Writes no longer wait: the first one copies the value. */
    size_t lacking_bytes;        /* The value's size, if no more can be gathered. The owner's. */
    struct buffer gathered;      /* The part that is not yet appended to the session's output. */
    _Atomic size_t gathered_len; /* For the owner's look at limits. */
    size_t max_len;
    uint8_t resp;
    uint8_t double_format;
    uint8_t name[];
};

static struct slot *slot_of(const struct long_reply *reply) {
    return databases_slot(reply->dispatcher->databases, reply->key.slot);
}

/* -- the slot's list; the slot is locked -- */

/* ADMISSION_LONG_REPLY is set while there is a long reply, or a write that has waited for one. */
static void count_reply(struct dispatcher *dispatcher, int change) {
    pthread_mutex_lock(&dispatcher->long_replies_lock);
    dispatcher->long_reply_count += (uint32_t)change;
    dispatcher_set_admission(dispatcher, ADMISSION_LONG_REPLY, dispatcher->long_reply_count > 0);
    pthread_mutex_unlock(&dispatcher->long_replies_lock);
}

static void link_reply(struct long_reply *reply) {
    struct slot *slot = slot_of(reply);
    reply->next = slot->long_replies;
    reply->link = &slot->long_replies;
    if (reply->next != NULL) reply->next->link = &reply->next;
    slot->long_replies = reply;
    reply->is_linked = true;
    count_reply(reply->dispatcher, 1);
}

/* The key may change. */
static void leave_value(struct long_reply *reply) {
    if (!reply->is_linked) return;
    reply->is_linked = false;
    *reply->link = reply->next;
    if (reply->next != NULL) reply->next->link = reply->link;
    count_reply(reply->dispatcher, -1);
    struct dispatcher *dispatcher = reply->dispatcher;
    if (reply->is_wanted) session_host_wake(dispatcher->modules->host, WAKE(WAIT_READER));
}

static void end_walk(struct long_reply *reply) {
    reply->is_over = true;
    leave_value(reply);
}

static bool reads(const struct long_reply *reply, const struct keyspace *keyspace,
                  const struct key *key) {
    return reply->keyspace == keyspace && reply->key.order == key->order &&
           bytes_equal(reply->key.name, key->name);
}

/* -- gathering -- */

static void walk_on(struct long_reply *reply, const struct record *record, struct buffer *out,
                    size_t max_bytes) {
    struct reply_writer writer = {
        .out = out,
        .max_len = reply->max_len,
        .resp = reply->resp,
        .double_format = reply->double_format,
    };
    bool is_over = reply->walk.step(&reply->walk, record, &writer, max_bytes);
    reply->is_cut = writer.is_cut;
    if (is_over || writer.is_cut) end_walk(reply);
}

static struct value_copy *create_copy(const struct long_reply *reply, const struct record *record) {
    enum ledger_account previous = ledger_enter(LEDGER_CLIENTS);
    struct value_copy *copy = mem_alloc_zero(sizeof(*copy));
    int64_t before = mem_thread_bytes();
    copy->record =
        databases_type(reply->dispatcher->databases, record)->copy(record, reply->key.name);
    copy->bytes = (size_t)(mem_thread_bytes() - before);
    ledger_leave(previous);
    return copy;
}

/* A copy has the order of its value, so the walk's place stays valid. */
static void read_copy(struct long_reply *reply, struct value_copy *copy) {
    copy->reader_count++;
    reply->copy = copy;
    leave_value(reply);
}

static void gather(struct long_reply *reply, const struct record *record, size_t max_bytes) {
    if (reply->walk.repeats) {
        read_copy(reply, create_copy(reply, record));
        return;
    }
    walk_on(reply, record, &reply->gathered, max_bytes);
    if (reply->is_cut) buffer_deinit(&reply->gathered); // The other readers may fit.
    atomic_store_explicit(&reply->gathered_len, reply->gathered.len, memory_order_relaxed);
}

static bool may_gather(void) {
    return !pressure_is_limited() || pressure_client_bytes() <= pressure_share(SHARE_LARGE_BUFFERS);
}

static size_t value_bytes(const struct long_reply *reply, const struct record *record) {
    return data_type_save_effort(databases_type(reply->dispatcher->databases, record), record);
}

static bool is_guaranteed(size_t bytes) {
    return bytes <= pressure_share(SHARE_REQUEST);
}

static bool makes_room_for_copy(const struct dispatcher *dispatcher, size_t bytes) {
    return (is_guaranteed(bytes) || pressure_fits(PRESSURE_WORK, bytes)) &&
           dispatcher->room.make != NULL && dispatcher->room.make(mem_padded_size(bytes));
}

/* At the bound of clients the readers that are left share one copy, for which a cache evicts keys as for a
 * reply of the guaranteed size. Without that, each gathers as far as the headroom goes. */
void long_reply_before_change(void *state, struct keyspace *keyspace, const struct key *key,
                              struct record *record) {
    struct dispatcher *dispatcher = state;
    struct long_reply *reply = databases_slot(dispatcher->databases, key->slot)->long_replies;
    struct value_copy *copy = NULL;
    bool has_asked = false;
    for (struct long_reply *next = NULL; reply != NULL; reply = next) {
        next = reply->next;
        while (reply->is_linked && reads(reply, keyspace, key)) {
            if (!has_asked && !may_gather()) {
                has_asked = true;
                if (makes_room_for_copy(dispatcher, value_bytes(reply, record)))
                    copy = create_copy(reply, record);
            }
            if (copy != NULL) {
                read_copy(reply, copy);
            } else {
                gather(reply, record, PIECE);
            }
        }
    }
}

void long_reply_before_parting(void *state) {
    struct dispatcher *dispatcher = state;
    for (unsigned slot = 0; dispatcher->long_reply_count > 0 && slot < SLOT_COUNT; slot++) {
        struct long_reply *reply;
        while ((reply = databases_slot(dispatcher->databases, (uint16_t)slot)->long_replies) !=
               NULL)
            long_reply_before_change(dispatcher, reply->keyspace, &reply->key,
                                     keyspace_find(reply->keyspace, &reply->key));
    }
}

bool long_reply_is_delayed(struct dispatch_worker *worker, const struct session *session) {
    const struct long_reply *reply = session->long_reply;
    return reply != NULL && suspension_await(worker->dispatcher, &slot_of(reply)->lock) != 0;
}

/* False: a long command has the slot. */
static bool lock_slot(struct dispatch_worker *worker, const struct session *session) {
    while (!dispatch_lock_slot_unless_long(worker, session->long_reply->key.slot)) {
        if (long_reply_is_delayed(worker, session)) return false;
    }
    return true;
}

/* On the owner's thread, posted by a write that waits: a piece, and again, until the walk is
 * over. */
static void gather_posted(struct session *session, void *arg) {
    if (session == NULL || session->long_reply == NULL) return;
    struct long_reply *reply = session->long_reply;
    struct dispatch_worker *worker = reply->owner;
    reply->is_delayed = !lock_slot(worker, session);
    if (reply->is_delayed) return;
    reply->lacking_bytes = 0;
    if (reply->is_linked) {
        const struct record *record = keyspace_find(reply->keyspace, &reply->key);
        if (may_gather()) {
            gather(reply, record, PIECE);
        } else { // The write waits for the reader instead.
            reply->lacking_bytes = value_bytes(reply, record) + 1;
        }
    }
    bool goes_on = reply->is_linked && reply->lacking_bytes == 0;
    dispatch_unlock_slots(worker);
    session_host_pushed(reply->dispatcher->modules->host, session);
    if (goes_on)
        session_host_post(reply->dispatcher->modules->host, reply->session_id, gather_posted, arg);
}

void long_reply_resume(struct dispatch_worker *worker, struct session *session) {
    struct long_reply *reply = session->long_reply;
    if (reply == NULL) return;
    bool has_missed_write = reply->is_delayed || (reply->owner != worker && reply->is_wanted);
    reply->owner = worker;
    reply->is_delayed = false;
    if (has_missed_write)
        session_host_post(reply->dispatcher->modules->host, reply->session_id, gather_posted, NULL);
}

size_t long_reply_retry_gathering(struct session *session) {
    struct long_reply *reply = session->long_reply;
    if (reply == NULL || reply->lacking_bytes == 0 || reply->gives_way) return 0;
    session_host_post(reply->dispatcher->modules->host, reply->session_id, gather_posted, NULL);
    return reply->lacking_bytes;
}

bool long_reply_give_way(struct session *session) {
    struct long_reply *reply = session->long_reply;
    const struct dispatch_hooks *hooks = &reply->dispatcher->hooks;
    if (pressure_ask((struct pressure_claim){
            .kind = PRESSURE_WORK,
            .bytes = reply->lacking_bytes,
            .may_evict = is_guaranteed(reply->lacking_bytes) &&
                         hooks->has_victims(hooks->make_room_state)}) == PRESSURE_REFUSE)
        return false;
    reply->gives_way = true;
    session_host_wake(reply->dispatcher->modules->host, WAKE(WAIT_READER));
    return true;
}

/* -- writes that wait, and reads behind them -- */

/* A key for which a write has waited. The write keeps all of these until it has run, so that it does
 * not lose one key while it waits for the next. */
struct awaited_key {
    struct awaited_key *next; /* In the dispatcher's list, under long_replies_lock. */
    struct awaited_key **link;
    struct awaited_key *next_of_write;
    uint64_t order; /* The key's hash. A collision only delays a read. */
    bool has_reader;
};

struct waiting_write {
    struct dispatcher *dispatcher;
    struct awaited_key *keys;
    bool is_blocked; /* In its current attempt. */
};

static void await_key(struct dispatcher *dispatcher, struct session *session, uint64_t order) {
    if (session->waiting_write == NULL) {
        session->waiting_write = ledger_alloc_zero(LEDGER_CLIENTS, sizeof(struct waiting_write));
        session->waiting_write->dispatcher = dispatcher;
        count_reply(dispatcher, 1);
    }
    struct waiting_write *write = session->waiting_write;
    write->is_blocked = true;
    for (const struct awaited_key *key = write->keys; key != NULL; key = key->next_of_write) {
        if (key->order == order) return;
    }
    struct awaited_key *key = ledger_alloc(LEDGER_CLIENTS, sizeof(*key));
    pthread_mutex_lock(&dispatcher->long_replies_lock);
    *key = (struct awaited_key){.next = dispatcher->awaited_keys,
                                .link = &dispatcher->awaited_keys,
                                .next_of_write = write->keys,
                                .order = order};
    if (key->next != NULL) key->next->link = &key->next;
    dispatcher->awaited_keys = write->keys = key;
    pthread_mutex_unlock(&dispatcher->long_replies_lock);
}

static void end_waiting_write(struct session *session) {
    struct waiting_write *write = session->waiting_write;
    struct dispatcher *dispatcher = write->dispatcher;
    bool has_reader = false;
    pthread_mutex_lock(&dispatcher->long_replies_lock);
    while (write->keys != NULL) {
        struct awaited_key *key = write->keys;
        write->keys = key->next_of_write;
        *key->link = key->next;
        if (key->next != NULL) key->next->link = key->link;
        has_reader |= key->has_reader;
        ledger_free(LEDGER_CLIENTS, key);
    }
    pthread_mutex_unlock(&dispatcher->long_replies_lock);
    count_reply(dispatcher, -1);
    ledger_free(LEDGER_CLIENTS, write);
    session->waiting_write = NULL;
    if (has_reader) session_host_wake(dispatcher->modules->host, WAKE(WAIT_READER));
}

bool long_reply_blocks_write(struct dispatcher *dispatcher, struct session *session,
                             const struct key *keys, uint32_t count) {
    bool is_read = false;
    for (uint32_t i = 0; i < count; i++) {
        const struct keyspace *keyspace =
            databases_keyspace_if_any(dispatcher->databases, session->db, keys[i].slot);
        struct long_reply *reply =
            databases_slot(dispatcher->databases, keys[i].slot)->long_replies;
        for (; reply != NULL; reply = reply->next) {
            if (!reads(reply, keyspace, &keys[i]) || reply->gives_way) continue;
            is_read = true;
            await_key(dispatcher, session, keys[i].order);
            if (reply->is_wanted) continue;
            reply->is_wanted = true;
            session_host_post(dispatcher->modules->host, reply->session_id, gather_posted, NULL);
        }
    }
    return is_read;
}

bool long_reply_blocks_read(struct dispatcher *dispatcher, const struct key *keys, uint32_t count) {
    pthread_mutex_lock(&dispatcher->long_replies_lock);
    struct awaited_key *awaited = NULL;
    for (uint32_t i = 0; i < count && awaited == NULL; i++) {
        awaited = dispatcher->awaited_keys;
        while (awaited != NULL && awaited->order != keys[i].order)
            awaited = awaited->next;
    }
    if (awaited != NULL) awaited->has_reader = true;
    pthread_mutex_unlock(&dispatcher->long_replies_lock);
    return awaited != NULL;
}

void long_reply_after_attempt(struct session *session) {
    if (session->waiting_write->is_blocked) {
        session->waiting_write->is_blocked = false;
    } else {
        end_waiting_write(session);
    }
}

/* -- the session's side -- */

static bool may_be_long(const struct command_context *context) {
    const struct session *session = context->session;
    return session->kind == SESSION_NORMAL && session->id != 0 && !context->in_transaction &&
           !context->is_exclusive && context->waiter == NULL && context->reply == &session->reply &&
           session->long_reply == NULL && context_modules(context)->host != NULL;
}

/* Before the write of a transaction, only a count that is out of all proportion has the bound. */
static bool has_pick_bound(const struct command_context *context, const struct reply_walk *walk) {
    return walk->repeats && !context->session->has_written &&
           (!context->reply->is_of_write || walk->left > REPEATED_AT_ONCE_MAX);
}

static void write_whole(const struct command_context *context, const struct record *record,
                        struct reply_walk *walk) {
    struct reply_writer *reply = context->reply;
    size_t max_len = reply->max_len;
    size_t repeated_max = reply->out->len + REPEATED_AT_ONCE_MAX;
    if (reply->loans != NULL) repeated_max += reply->loans->unsent_bytes;
    if (has_pick_bound(context, walk) && (max_len == 0 || max_len > repeated_max))
        reply->max_len = repeated_max;
    while (!reply->is_muted && !walk->step(walk, record, reply, PIECE)) {
    }
    reply->max_len = max_len;
}

void reply_walk_value(struct command_context *context, const struct key *key,
                      const struct record *record, const struct reply_walk *walk) {
    struct reply_walk now = *walk;
    if (context->reply->is_muted) return;
    if (!may_be_long(context)) {
        write_whole(context, record, &now);
        return;
    }
    context->reply->is_piece = true;
    bool is_over = now.step(&now, record, context->reply, PIECE);
    context->reply->is_piece = false;
    if (!is_over && context->reply->lacking_bytes == 0) {
        struct session *session = context->session;
        struct long_reply *reply =
            ledger_alloc_zero(LEDGER_CLIENTS, sizeof(*reply) + key->name.len);
        ledger_charge_buffer(LEDGER_CLIENTS, &reply->gathered);
        reply->walk = now;
        reply->dispatcher = context->worker->dispatcher;
        reply->owner = context->worker;
        reply->session_id = session->id;
        reply->keyspace = context->keyspace;
        reply->resp = session->reply.resp;
        reply->double_format = session->reply.double_format;
        reply->max_len = session->reply.max_len;
        if (key->name.len > 0) memcpy(reply->name, key->name.data, key->name.len);
        reply->key = (struct key){bytes_of(reply->name, key->name.len), key->order, key->slot};
        session->long_reply = reply;
        link_reply(reply);
    }
}

/* Moves the contents of a buffer to the end of another one. */
static void move_buffer(struct buffer *to, struct buffer *from) {
    if (to->len == 0) {
        struct buffer empty = *to;
        *to = *from;
        *from = empty;
        buffer_clear(from);
        return;
    }
    buffer_append_bytes(to, buffer_view(from));
    buffer_clear(from);
}

static void free_reply(struct session *session) {
    struct long_reply *reply = session->long_reply;
    session->long_reply = NULL;
    buffer_deinit(&reply->gathered);
    struct value_copy *copy = reply->copy;
    if (copy != NULL && --copy->reader_count == 0) {
        // Values are destroyed as data, but other threads must not see the copy as such.
        ledger_begin_command();
        ledger_move(LEDGER_CLIENTS, LEDGER_DATA, copy->bytes);
        keyspace_destroy_record(reply->dispatcher->databases, copy->record, true);
        ledger_end_command();
        ledger_free(LEDGER_CLIENTS, copy);
    }
    ledger_free(LEDGER_CLIENTS, reply);
}

enum long_reply_progress long_reply_continue(struct dispatch_worker *worker,
                                             struct session *session) {
    struct long_reply *reply = session->long_reply;
    if (!lock_slot(worker, session)) return LONG_REPLY_IS_DELAYED;
    if (reply->gathered.len > 0) {
        move_buffer(session->out, &reply->gathered);
        atomic_store_explicit(&reply->gathered_len, 0, memory_order_relaxed);
    } else if (!reply->is_over) {
        const struct value_copy *copy = reply->copy;
        const struct record *record =
            copy != NULL ? copy->record : keyspace_find(reply->keyspace, &reply->key);
        walk_on(reply, record, session->out, PIECE);
    }
    session->reply.is_cut |= reply->is_cut;
    bool is_over = reply->is_over;
    dispatch_unlock_slots(worker);
    if (!is_over) return LONG_REPLY_CONTINUES;
    free_reply(session);
    session_append_pushed(session);
    return LONG_REPLY_IS_OVER;
}

size_t long_reply_pending(const struct session *session) {
    const struct long_reply *reply = session->long_reply;
    if (LIKELY(reply == NULL)) return session->behind.len;
    const struct value_copy *copy = reply->copy;
    size_t share = copy == NULL ? 0 : copy->bytes / copy->reader_count;
    return atomic_load_explicit(&reply->gathered_len, memory_order_relaxed) + share +
           session->behind.len;
}

size_t long_reply_buffer_max(const struct session *session) {
    return session->long_reply->walk.repeats ? REPEATED_AT_ONCE_MAX : SIZE_MAX;
}

void long_reply_forget(struct session *session) {
    if (UNLIKELY(session->waiting_write != NULL)) end_waiting_write(session);
    struct long_reply *reply = session->long_reply;
    if (LIKELY(reply == NULL)) return;
    struct slot_lock *lock = &slot_of(reply)->lock;
    turn_lock_slot(lock);
    if (!reply->is_over) end_walk(reply);
    slot_lock_release(lock);
    free_reply(session);
}
