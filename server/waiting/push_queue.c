#include "server/waiting/push_queue.h"

#include <pthread.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/base/pressure/pressure.h"
#include "server/resp/reply.h"
#include "server/structs/blob.h"
#include "server/waiting/push_group_internal.h"
#include "server/waiting/session_host.h"

enum { SHARED_MIN_BYTES = 256, SHARED_PART = 1, NO_SESSION = 0 };
enum { STEP_BYTES = 256 << 10 }; /* Of copies that are made without asking for memory. */

/* The bytes of the content's parts follow the ids, except for a shared one. */
struct push {
    struct push_content content; /* The first member. */
    struct push *next;
    struct blob *shared;      /* SHARED_PART, which each worker and each loan borrows; or NULL. */
    struct push_group *group; /* The receivers, in place of `ids`; or NULL. */
    const struct push_member *skipped;
    size_t bytes;
    uint16_t worker;
    bool is_dropped; /* The push's content did not fit into memory. */
    uint32_t count;
    uint64_t ids[];
};

/* A session that has missed pushes of one type. */
struct drop {
    uint64_t session_id;
    const struct push_type *type;
    void *owner;
};

/* What one drain takes. */
struct backlog {
    struct push *first;
    struct push *last;
    size_t bytes[PUSH_KINDS];
    struct drop *drops; /* Sorted by session, without duplicates. */
    size_t drop_count;
    size_t drop_cap;
};

struct push_queue {
    _Atomic bool has_pushes; /* The first member. Written under the mutex. */
    bool is_draining;        /* The worker's own. */
    struct session_host *host;
    struct backlog backlog; /* Under the mutex. */
    bool is_flush_posted;   /* These two are the worker's own. */
    struct coalescer coalescer;
} CACHE_ALIGNED;

struct push_queues {
    pthread_mutex_t lock;
    void (*observer)(void *arg);
    void *observer_arg;
    struct push_queue of_worker[];
};

_Static_assert(SESSION_WORKERS_MAX <= 64, "a batch has one bit for each worker");

void push_queues_init(struct session_host *host) {
    host->pushes = mem_alloc_aligned_zero(
        sizeof(struct push_queues) + host->worker_count * sizeof(struct push_queue), CACHE_LINE);
    mutex_init(&host->pushes->lock, LOCK_LEAF);
    for (uint32_t i = 0; i < host->worker_count; i++)
        host->pushes->of_worker[i].host = host;
}

void push_queues_deinit(struct session_host *host) {
    pthread_mutex_destroy(&host->pushes->lock);
    mem_free(host->pushes);
    host->pushes = NULL;
}

void push_queues_observe(struct session_host *host, void (*observer)(void *arg), void *arg) {
    host->pushes->observer = observer;
    host->pushes->observer_arg = arg;
}

struct push_queue *push_queue_of(const struct session_host *host, uint64_t session_id) {
    return &host->pushes->of_worker[session_host_worker_of(host, session_id)];
}

/* -- receiving -- */

static inline void release(struct push *push) {
    if (UNLIKELY(push->shared != NULL)) blob_give_back(push->shared);
    if (push->group != NULL) push_group_release(push->group);
    ledger_free(LEDGER_CLIENTS, push);
}

static void give_back(void *blob) {
    blob_give_back(blob);
}

/* A copy of a short part is faster, but those of a flood or a crowd would fill the memory. */
void push_reply_part(struct reply_writer *reply, const struct push_content *content, size_t index) {
    enum { COPIES_MAX_BYTES = 256 << 10 };
    struct bytes part = content->parts[index];
    const struct push *push = (const struct push *)content;
    struct blob *shared = push->shared;
    size_t len = reply->out->len + part.len;
    if (LIKELY(shared == NULL) || index != SHARED_PART ||
        (len < LOAN_MIN_BYTES && len * push->count < COPIES_MAX_BYTES))
        return reply_bulk(reply, part);
    reply_bulk_take(reply, part, give_back, blob_borrow(shared));
}

static size_t content_bytes(const struct push_content *content) {
    return content->parts[0].len + content->parts[1].len + content->parts[2].len;
}

static bool copy_fits(const struct push_content *content, size_t bytes) {
    return content->type->kind == PUSH_UNLIMITED ||
           pressure_fits(PRESSURE_FINISH, bytes + STEP_BYTES);
}

static void deliver(struct push_queue *queue, const struct push *push) {
    struct session_host *host = queue->host;
    const struct push_content *content = &push->content;
    if (push->group != NULL)
        return coalescer_add(&queue->coalescer, push->worker, push->group,
                             (struct push_items){content->parts[0], (uint32_t)content->number},
                             push->skipped);
    if (push->count >= PUSH_GROUP_MIN) coalescer_flush(&queue->coalescer);
    size_t copied = content_bytes(content) - content->parts[SHARED_PART].len;
    for (uint32_t i = 0; i < push->count; i++) {
        coalescer_catch_up(&queue->coalescer, push->ids[i]);
        struct session *session = session_host_find(host, push->ids[i]);
        if (LIKELY(copied < STEP_BYTES) || session == NULL || copy_fits(content, copied)) {
            content->type->deliver(session, content);
        } else {
            content->type->dropped(session, content->owner);
        }
        if (session != NULL) session_host_pushed(host, session);
    }
}

static void report_drop(struct session_host *host, const struct drop *drop) {
    struct session *session = session_host_find(host, drop->session_id);
    if (session == NULL) return;
    drop->type->dropped(session, drop->owner);
    session_host_pushed(host, session);
}

static void deliver_backlog(struct push_queue *queue) {
    if (!push_queue_has_pushes(queue)) return;
    struct session_host *host = queue->host;
    pthread_mutex_lock(&host->pushes->lock);
    struct backlog backlog = queue->backlog;
    queue->backlog = (struct backlog){0};
    atomic_store_explicit(&queue->has_pushes, false, memory_order_relaxed);
    pthread_mutex_unlock(&host->pushes->lock);
    for (struct push *push = backlog.first, *next; push != NULL; push = next) {
        next = push->next;
        deliver(queue, push);
        release(push);
    }
    // Last, because the dropped pushes came after all those of their kind that were kept.
    if (backlog.drop_count > 0) coalescer_flush(&queue->coalescer);
    for (size_t i = 0; i < backlog.drop_count; i++)
        report_drop(host, &backlog.drops[i]);
    ledger_free(LEDGER_CLIENTS, backlog.drops);
}

NOINLINE void push_queue_drain(struct push_queue *queue) {
    if (queue->is_draining) return;
    queue->is_draining = true;
    deliver_backlog(queue);
    coalescer_flush(&queue->coalescer);
    queue->is_draining = false;
}

static void drain_posted(void *arg) {
    struct push_queue *queue = arg;
    queue->is_flush_posted = false;
    push_queue_drain(queue);
}

NOINLINE void push_queue_catch_up(struct push_queue *queue, uint64_t session_id) {
    if (queue->is_draining) return;
    queue->is_draining = true;
    deliver_backlog(queue);
    if (session_id != NO_SESSION) coalescer_catch_up(&queue->coalescer, session_id);
    queue->is_draining = false;
    if (queue->coalescer.count == 0 || queue->is_flush_posted) return;
    queue->is_flush_posted = true;
    session_host_post_worker(queue->host, (uint32_t)(queue - queue->host->pushes->of_worker),
                             drain_posted, queue);
}

/* -- sending -- */

static void append(struct push **first, struct push **last, struct push *push) {
    push->next = NULL;
    *(*first == NULL ? first : &(*last)->next) = push;
    *last = push;
}

static inline bool is_shared(struct bytes part) {
    return UNLIKELY(part.len >= SHARED_MIN_BYTES) &&
           (part.len >= LOAN_MIN_BYTES || pressure_is_limited());
}

/* The copy of this part that the batch's last push has, or else its place in the request, or NULL. */
static struct blob *find_shared(const struct push_batch *batch, struct bytes part) {
    struct blob *blob = batch->last == NULL ? NULL : batch->last->shared;
    if (blob != NULL && bytes_equal(blob_view(blob), part)) return blob;
    return batch->offer == NULL || part.len < STEP_BYTES ? NULL
                                                         : blob_adopter_of(batch->offer, part);
}

static struct push *push_create(struct push_batch *batch, const struct push_content *content,
                                uint32_t worker, uint32_t id_cap) {
    struct bytes message = content->parts[SHARED_PART];
    bool shares = is_shared(message);
    struct blob *shared = shares ? find_shared(batch, message) : NULL;
    size_t head_bytes = sizeof(struct push) + id_cap * sizeof(uint64_t);
    size_t bytes = head_bytes + content_bytes(content);
    size_t copied = shared != NULL ? bytes - message.len : bytes;
    batch->unasked_bytes += copied;
    if (UNLIKELY(batch->unasked_bytes >= STEP_BYTES)) {
        batch->unasked_bytes = 0;
        batch->is_dropped |= !copy_fits(content, copied);
    }
    if (UNLIKELY(batch->is_dropped)) bytes = head_bytes;
    shares &= !batch->is_dropped;
    struct push *push = ledger_alloc(LEDGER_CLIENTS, shares ? bytes - message.len : bytes);
    *push = (struct push){.content = *content,
                          .bytes = bytes,
                          .worker = (uint16_t)worker,
                          .is_dropped = batch->is_dropped};
    if (UNLIKELY(push->is_dropped)) return push;
    if (shares) {
        push->shared = shared != NULL ? blob_borrow(shared) : blob_borrow_bytes(NULL, message);
        push->content.parts[SHARED_PART] = blob_view(push->shared);
    }
    uint8_t *at = (uint8_t *)(push->ids + id_cap);
    for (size_t i = 0; i < ARRAY_COUNT(content->parts); i++) {
        struct bytes part = content->parts[i];
        if (shares && i == SHARED_PART) continue;
        if (part.len > 0) memcpy(at, part.data, part.len);
        push->content.parts[i].data = at;
        at += part.len;
    }
    return push;
}

void push_batch_add(struct push_batch *batch, const struct push_content *content,
                    const uint64_t *session_ids, uint32_t count) {
    uint32_t counts[SESSION_WORKERS_MAX];
    struct push *pushes[SESSION_WORKERS_MAX];
    memset(counts, 0, batch->host->worker_count * sizeof(uint32_t));
    memset(pushes, 0, batch->host->worker_count * sizeof(struct push *));
    for (uint32_t i = 0; i < count; i++)
        counts[session_host_worker_of(batch->host, session_ids[i])]++;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t worker = session_host_worker_of(batch->host, session_ids[i]);
        if (pushes[worker] == NULL) {
            pushes[worker] = push_create(batch, content, worker, counts[worker]);
            append(&batch->first, &batch->last, pushes[worker]);
        }
        pushes[worker]->ids[pushes[worker]->count++] = session_ids[i];
    }
}

void push_batch_add_group(struct push_batch *batch, struct push_group *group,
                          struct push_items items, const struct push_member *skipped) {
    if (skipped != NULL) skipped = push_group_find(group, skipped);
    for (uint32_t worker = 0; worker < batch->host->worker_count; worker++) {
        if (group->starts[worker] == group->starts[worker + 1]) continue;
        const struct push_content content =
            push_content_of_items(batch->host, group->members, items);
        struct push *push = push_create(batch, &content, worker, 0);
        atomic_fetch_add(&group->references, 1);
        push->group = group;
        push->skipped = skipped;
        append(&batch->first, &batch->last, push);
    }
}

static void note_drop(struct backlog *backlog, struct drop drop) {
    size_t at = 0;
    for (size_t end = backlog->drop_count; at < end;) {
        size_t middle = at + (end - at) / 2;
        if (backlog->drops[middle].session_id < drop.session_id) {
            at = middle + 1;
        } else {
            end = middle;
        }
    }
    for (; at < backlog->drop_count && backlog->drops[at].session_id == drop.session_id; at++) {
        if (backlog->drops[at].type == drop.type) return;
    }
    if (backlog->drop_count == backlog->drop_cap) {
        backlog->drop_cap = 2 * backlog->drop_cap + 1;
        backlog->drops =
            ledger_realloc(LEDGER_CLIENTS, backlog->drops, backlog->drop_cap * sizeof(drop));
    }
    memmove(&backlog->drops[at + 1], &backlog->drops[at],
            (backlog->drop_count++ - at) * sizeof(drop));
    backlog->drops[at] = drop;
}

/* The push itself does not count: a single one may have any size. */
static bool has_room(const struct backlog *backlog, const struct push_content *content) {
    size_t used = backlog->bytes[content->type->kind];
    return content->type->kind == PUSH_UNLIMITED || used < PUSH_QUEUE_BYTES_MAX ||
           used < content->queue_limit;
}

/* Asks once in a step. The push is allocated already, perhaps from its command's reservation. */
static bool fits_memory(const struct backlog *backlog, const struct push *push) {
    enum push_kind kind = push->content.type->kind;
    size_t used = backlog->bytes[kind];
    return LIKELY(used % STEP_BYTES + push->bytes < STEP_BYTES) || used < STEP_BYTES ||
           kind == PUSH_UNLIMITED ||
           pressure_fits(PRESSURE_WORK,
                         STEP_BYTES + sub_or_zero(ledger_own_reservation(), push->bytes));
}

static void enqueue_take(struct backlog *backlog, struct push *push) {
    const struct push_content *content = &push->content;
    if (LIKELY(!push->is_dropped && has_room(backlog, content) && fits_memory(backlog, push))) {
        backlog->bytes[content->type->kind] += push->bytes;
        append(&backlog->first, &backlog->last, push);
        return;
    }
    backlog->bytes[content->type->kind] = SIZE_MAX; // No later push may pass a dropped one.
    for (uint32_t i = 0; i < push->count; i++)
        note_drop(backlog, (struct drop){push->ids[i], content->type, content->owner});
    const struct push_group *group = push->group;
    if (group != NULL) {
        for (uint32_t i = group->starts[push->worker]; i < group->starts[push->worker + 1]; i++)
            note_drop(backlog, (struct drop){group->members[i].session_id, group->members[i].type,
                                             content->owner});
    }
    release(push);
}

void push_batch_enqueue(struct push_batch *batch) {
    if (batch->first == NULL) return;
    struct push_queues *queues = batch->host->pushes;
    enum push_kind kind = batch->first->content.type->kind;
    if (queues->observer != NULL && (kind == PUSH_MESSAGE || kind == PUSH_INVALIDATION))
        queues->observer(queues->observer_arg);
    pthread_mutex_lock(&queues->lock);
    for (struct push *push = batch->first, *next; push != NULL; push = next) {
        next = push->next;
        struct push_queue *queue = &queues->of_worker[push->worker];
        uint64_t bit = (uint64_t)1 << push->worker;
        batch->touched |= bit;
        // Only the sender that finds the queue empty wakes its worker.
        if (!push_queue_has_pushes(queue)) batch->to_wake |= bit;
        atomic_store_explicit(&queue->has_pushes, true, memory_order_relaxed);
        enqueue_take(&queue->backlog, push);
    }
    pthread_mutex_unlock(&queues->lock);
    batch->first = batch->last = NULL;
}

void push_batch_finish(struct push_batch *batch) {
    ASSERT(batch->first == NULL);
    struct push_queue *own = NULL;
    for (uint64_t left = batch->touched; left != 0; left &= left - 1) {
        uint32_t worker = (uint32_t)__builtin_ctzll(left);
        struct push_queue *queue = &batch->host->pushes->of_worker[worker];
        if (session_host_is_worker(batch->host, worker) && !queue->is_draining) {
            own = queue;
        } else if ((batch->to_wake >> worker & 1) != 0) {
            session_host_post_worker(batch->host, worker, drain_posted, queue);
        }
    }
    batch->touched = batch->to_wake = 0;
    if (own != NULL) push_queue_catch_up(own, NO_SESSION);
}

void push_send(struct session_host *host, const struct push_content *content, uint64_t session_id) {
    struct push_batch batch = {.host = host};
    push_batch_add(&batch, content, &session_id, 1);
    push_batch_enqueue(&batch);
    push_batch_finish(&batch);
}
