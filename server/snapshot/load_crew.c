/* The threads that decode a file's keys, and the batches between them and the reader. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

#include "server/base/check.h"
#include "server/base/cpu_quota.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/base/mem_arenas.h"
#include "server/base/minmax.h"
#include "server/base/thread.h"
#include "server/snapshot/load_internal.h"

enum {
    THREADS_MAX = 15,            /* Besides the reader. */
    WAITING_A_THREAD = 2,        /* How many batches may wait for each thread. */
    SPARE_A_THREAD = 24 << 20,   /* Of the memory that the data leaves. */
    MEMORY_A_THREAD = 128 << 20, /* Of the memory limit, so that batches take little of it. */
};

struct load_thread {
    struct load_crew *crew;
    pthread_t thread;
    struct rdb_reader reader;
    struct load_tally tally;
};

struct load_crew {
    const struct load_context *context;
    uint32_t wanted_threads;
    uint32_t thread_count;
    struct load_thread threads[THREADS_MAX];
    struct load_thread self; /* For the batches that the reading thread decodes itself. */
    _Atomic bool has_failed;
    pthread_mutex_t lock; /* Covers all fields that follow. */
    pthread_cond_t has_work;
    struct load_batch *first; /* Batches that wait for a thread. */
    struct load_batch **last;
    uint32_t waiting;
    struct load_batch *spare;
    bool is_over;
};

/* How many threads this process can afford besides the reader. */
static uint32_t spare_threads(uint64_t memory_max_bytes) {
    uint32_t count = cpu_count_usable() - 1;
    if (memory_max_bytes != 0 && count > memory_max_bytes / MEMORY_A_THREAD)
        count = (uint32_t)(memory_max_bytes / MEMORY_A_THREAD);
    return count < THREADS_MAX ? count : THREADS_MAX;
}

struct load_crew *load_crew_create(const struct load_context *context) {
    struct load_crew *crew = mem_alloc_zero(sizeof(*crew));
    crew->context = context;
    crew->wanted_threads = spare_threads(context->memory_max_bytes);
    crew->last = &crew->first;
    crew->self.crew = crew;
    rdb_reader_init_memory(&crew->self.reader, (struct bytes){0});
    mutex_init(&crew->lock, LOCK_LEAF);
    ASSERT(pthread_cond_init(&crew->has_work, NULL) == 0);
    return crew;
}

void load_crew_limit_memory(struct load_crew *crew, uint64_t spare_bytes) {
    crew->wanted_threads = (uint32_t)min_u64(crew->wanted_threads, spare_bytes / SPARE_A_THREAD);
}

bool load_crew_has_failed(const struct load_crew *crew) {
    return atomic_load_explicit(&crew->has_failed, memory_order_relaxed);
}

static void give_back(struct load_crew *crew, struct load_batch *batch) {
    mem_free(batch->chunk);
    batch->chunk = NULL;
    batch->count = 0;
    pthread_mutex_lock(&crew->lock);
    batch->next = crew->spare;
    crew->spare = batch;
    pthread_mutex_unlock(&crew->lock);
}

/* The oldest batch, or NULL. `may_wait`: waits until there is one, or the load is over. */
static struct load_batch *take_work(struct load_crew *crew, bool may_wait) {
    pthread_mutex_lock(&crew->lock);
    while (may_wait && crew->first == NULL && !crew->is_over)
        pthread_cond_wait(&crew->has_work, &crew->lock);
    struct load_batch *batch = crew->first;
    if (batch != NULL) {
        crew->first = batch->next;
        if (crew->first == NULL) crew->last = &crew->first;
        crew->waiting--;
    }
    pthread_mutex_unlock(&crew->lock);
    return batch;
}

static void do_batch(struct load_thread *thread, struct load_batch *batch) {
    struct load_crew *crew = thread->crew;
    mem_arenas_rotate();
    if (!load_crew_has_failed(crew) &&
        !load_keys(crew->context, batch, &thread->reader, &thread->tally))
        atomic_store(&crew->has_failed, true);
    give_back(crew, batch);
}

static void *thread_main(void *arg) {
    struct load_thread *thread = arg;
    rdb_reader_init_memory(&thread->reader, (struct bytes){0});
    struct load_batch *batch = NULL;
    while ((batch = take_work(thread->crew, true)) != NULL)
        do_batch(thread, batch);
    rdb_reader_deinit(&thread->reader);
    return NULL;
}

static void start_thread(struct load_crew *crew) {
    struct load_thread *thread = &crew->threads[crew->thread_count];
    thread->crew = crew;
    if (thread_try_start(&thread->thread, "loader", thread_main, thread) == 0) {
        crew->thread_count++;
    } else {
        crew->wanted_threads = crew->thread_count; // Works with fewer threads, too.
    }
}

struct load_batch *load_crew_batch(struct load_crew *crew) {
    pthread_mutex_lock(&crew->lock);
    bool is_enough = crew->waiting > crew->thread_count * WAITING_A_THREAD;
    pthread_mutex_unlock(&crew->lock);
    struct load_batch *work = is_enough ? take_work(crew, false) : NULL;
    if (work != NULL) do_batch(&crew->self, work);
    pthread_mutex_lock(&crew->lock);
    struct load_batch *batch = crew->spare;
    if (batch != NULL) crew->spare = batch->next;
    pthread_mutex_unlock(&crew->lock);
    return batch != NULL ? batch : mem_alloc_zero(sizeof(*batch));
}

void load_crew_submit_take(struct load_crew *crew, struct load_batch *batch) {
    if (crew->thread_count < crew->wanted_threads) start_thread(crew);
    batch->next = NULL;
    pthread_mutex_lock(&crew->lock);
    *crew->last = batch;
    crew->last = &batch->next;
    crew->waiting++;
    pthread_cond_signal(&crew->has_work);
    pthread_mutex_unlock(&crew->lock);
}

static void add_tally(struct load_tally *out, const struct load_tally *tally) {
    out->keys += tally->keys;
    out->expired += tally->expired;
    bool is_first = out->error.status == STATUS_OK || tally->error.offset < out->error.offset;
    if (tally->error.status != STATUS_OK && is_first) out->error = tally->error;
}

void load_crew_destroy(struct load_crew *crew, struct load_tally *out) {
    struct load_batch *batch = NULL;
    while ((batch = take_work(crew, false)) != NULL)
        do_batch(&crew->self, batch);
    pthread_mutex_lock(&crew->lock);
    crew->is_over = true;
    pthread_cond_broadcast(&crew->has_work);
    pthread_mutex_unlock(&crew->lock);
    add_tally(out, &crew->self.tally);
    for (uint32_t i = 0; i < crew->thread_count; i++) {
        pthread_join(crew->threads[i].thread, NULL);
        add_tally(out, &crew->threads[i].tally);
    }
    while ((batch = crew->spare) != NULL) {
        crew->spare = batch->next;
        mem_free(batch->keys);
        mem_free(batch);
    }
    rdb_reader_deinit(&crew->self.reader);
    pthread_cond_destroy(&crew->has_work);
    pthread_mutex_destroy(&crew->lock);
    mem_free(crew);
}
