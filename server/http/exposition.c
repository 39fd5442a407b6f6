/* Reads the metrics on a thread of its own, when somebody has asked for them. */
#include <pthread.h>

#include "server/base/clock.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/http/http_internal.h"
#include "server/net/io/loop.h"

struct exposition {
    const struct metrics *metrics;
    struct turn turn;

    pthread_mutex_t lock; /* A leaf, held for as long as it takes to copy a text. */
    struct loop *loop;    /* NULL: there has been no port yet. */
    bool is_writing;
    bool is_frozen;
    uint64_t written_ms; /* Monotonic time; 0: never. */
    struct buffer texts[METRICS_FORMATS];
    void (*written)(void *arg);
    void *arg;
};

struct exposition *exposition_create(const struct metrics *metrics, struct exclusive *exclusive) {
    struct exposition *exposition = mem_alloc_zero(sizeof(*exposition));
    exposition->metrics = metrics;
    mutex_init(&exposition->lock, LOCK_LEAF);
    exclusive_add_turn(exclusive, &exposition->turn);
    return exposition;
}

void exposition_destroy(struct exposition *exposition) {
    if (exposition == NULL) return;
    exposition_freeze(exposition);
    pthread_mutex_destroy(&exposition->lock);
    for (unsigned i = 0; i < METRICS_FORMATS; i++)
        buffer_deinit(&exposition->texts[i]);
    mem_free(exposition);
}

/* Swaps `texts` with the previous ones. */
static void publish(struct exposition *exposition, struct buffer texts[METRICS_FORMATS]) {
    pthread_mutex_lock(&exposition->lock);
    for (unsigned i = 0; i < METRICS_FORMATS; i++) {
        struct buffer before = exposition->texts[i];
        exposition->texts[i] = texts[i];
        texts[i] = before;
    }
    exposition->written_ms = clock_monotonic_ms();
    exposition->is_writing = false;
    if (exposition->written != NULL) exposition->written(exposition->arg);
    pthread_mutex_unlock(&exposition->lock);
}

/* Whoever wants everything parked waits for one group of metrics at most. */
static void write_text(void *arg) {
    struct exposition *exposition = arg;
    struct buffer texts[METRICS_FORMATS] = {0};
    for (uint32_t i = 0; metrics_expose_group(exposition->metrics, i, texts); i++) {
        if (turn_should_yield(&exposition->turn)) turn_yield(&exposition->turn);
    }
    publish(exposition, texts);
    for (unsigned i = 0; i < METRICS_FORMATS; i++)
        buffer_deinit(&texts[i]);
}

bool exposition_start(struct exposition *exposition) {
    pthread_mutex_lock(&exposition->lock);
    if (exposition->loop == NULL && !exposition->is_frozen)
        exposition->loop = loop_try_create("exposition", &exposition->turn);
    bool is_started =
        exposition->is_frozen || (exposition->loop != NULL && loop_try_start(exposition->loop));
    pthread_mutex_unlock(&exposition->lock);
    return is_started;
}

void exposition_refresh(struct exposition *exposition) {
    pthread_mutex_lock(&exposition->lock);
    if (!exposition->is_writing && !exposition->is_frozen) {
        exposition->is_writing = true;
        loop_post(exposition->loop, write_text, exposition);
    }
    pthread_mutex_unlock(&exposition->lock);
}

void exposition_on_written(struct exposition *exposition, void (*written)(void *arg), void *arg) {
    pthread_mutex_lock(&exposition->lock);
    exposition->written = written;
    exposition->arg = arg;
    pthread_mutex_unlock(&exposition->lock);
}

void exposition_freeze(struct exposition *exposition) {
    pthread_mutex_lock(&exposition->lock);
    exposition->is_frozen = true;
    struct loop *loop = exposition->loop;
    exposition->loop = NULL;
    pthread_mutex_unlock(&exposition->lock);
    if (loop == NULL) return;
    loop_stop(loop);
    loop_join(loop);
    loop_destroy(loop);
}

/* The lock is held. */
static uint64_t age_ms(const struct exposition *exposition) {
    return exposition->written_ms == 0 ? UINT64_MAX : clock_monotonic_ms() - exposition->written_ms;
}

uint64_t exposition_age_ms(struct exposition *exposition) {
    pthread_mutex_lock(&exposition->lock);
    uint64_t age = age_ms(exposition);
    pthread_mutex_unlock(&exposition->lock);
    return age;
}

uint64_t exposition_append(struct exposition *exposition, enum metrics_format format,
                           struct buffer *out) {
    pthread_mutex_lock(&exposition->lock);
    buffer_append_bytes(out, buffer_view(&exposition->texts[format]));
    uint64_t age = age_ms(exposition);
    pthread_mutex_unlock(&exposition->lock);
    return age;
}
