#include "server/lifecycle/supervisor.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sysexits.h>
#include <time.h>
#include <unistd.h>

#include "server/base/check.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/base/thread.h"

enum {
    /* Interval of messages to the manager while the server starts or ends. */
    PROGRESS_MS = 1000,
    MORE_TIME_US = 30000000, /* And allows this much from then on. */
    WORKING_CPU_PERCENT = 1, /* A process that computes more than that is not stuck. */
};

struct supervision {
    enum supervisor supervisor;
    supervisor_describe_loading *describe_loading;
    void *state;
    uint64_t watchdog_us; /* WatchdogSec of the unit; 0: none. */
    _Atomic uint64_t ticks;

    pthread_t thread; /* Only for systemd; these are its own: */
    uint64_t seen_ticks;
    uint64_t seen_cpu_us;
    uint64_t seen_us;
    uint64_t seen_loaded;

    pthread_mutex_t lock; /* For what follows. */
    pthread_cond_t changed;
    enum supervised_phase phase;
    bool was_ready;
};

enum supervisor supervisor_find(enum supervisor wanted) {
    bool may_be_upstart = wanted == SUPERVISOR_UPSTART || wanted == SUPERVISOR_AUTO;
    bool may_be_systemd = wanted == SUPERVISOR_SYSTEMD || wanted == SUPERVISOR_AUTO;
    if (may_be_upstart && getenv("UPSTART_JOB") != NULL) return SUPERVISOR_UPSTART;
    if (may_be_systemd && getenv("NOTIFY_SOCKET") != NULL) return SUPERVISOR_SYSTEMD;
    return SUPERVISOR_NONE;
}

const char *supervisor_name(enum supervisor supervisor) {
    static const char *const names[] = {"no", "upstart", "systemd", "unknown"};
    return names[supervisor];
}

/* The listeners of clients, the cluster bus and metrics all quote strerror. */
int supervisor_failure_status(enum supervisor supervisor, const char *message) {
    bool lacks_address = strstr(message, strerror(EADDRNOTAVAIL)) != NULL;
    return supervisor == SUPERVISOR_SYSTEMD && lacks_address ? EX_TEMPFAIL : EXIT_FAILURE;
}

/* Sends one datagram, as sd_notify(3) describes it. `name` is a path, or an abstract name after an
 * '@'. Returns 0 or an errno. */
static int notify(const char *name, const char *text) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (name == NULL || (name[0] != '/' && name[0] != '@')) return EAFNOSUPPORT;
    size_t len = strlen(name);
    if (len > sizeof(address.sun_path)) return ENAMETOOLONG;
    memcpy(address.sun_path, name, len);
    if (name[0] == '@') address.sun_path[0] = '\0';
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) return errno;
    ssize_t sent = TEMP_FAILURE_RETRY(
        sendto(fd, text, strlen(text), MSG_NOSIGNAL, (const struct sockaddr *)&address,
               (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len)));
    int error = sent < 0 ? errno : 0;
    close(fd);
    return error;
}

static void tell(const char *text) {
    int error = notify(getenv("NOTIFY_SOCKET"), text);
    if (error != 0) log_warning("Can't report the state to systemd: %s", strerror(error));
}

/* 0 if the variable is not set or is not a number. */
static uint64_t number_in_environment(const char *name) {
    const char *text = getenv(name);
    uint64_t number;
    return text != NULL && number_parse_u64(bytes_of_text(text), &number) ? number : 0;
}

/* A watchdog that names another process was inherited, and is not for this one. */
static uint64_t read_watchdog_us(void) {
    uint64_t pid = number_in_environment("WATCHDOG_PID");
    return pid == 0 || pid == (uint64_t)getpid() ? number_in_environment("WATCHDOG_USEC") : 0;
}

static uint64_t clock_us(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

/* Whether there was progress since the last call. The node's loop does not run while a command has
 * everything parked, and a SAVE may take minutes: then the used processor time distinguishes work
 * from a deadlock. */
static bool has_lived(struct supervision *supervision) {
    uint64_t ticks = atomic_load(&supervision->ticks);
    uint64_t cpu_us = clock_us(CLOCK_PROCESS_CPUTIME_ID);
    uint64_t now_us = clock_us(CLOCK_MONOTONIC);
    bool has_worked = (cpu_us - supervision->seen_cpu_us) * 100 >
                      (now_us - supervision->seen_us) * WORKING_CPU_PERCENT;
    bool has_ticked = ticks != supervision->seen_ticks;
    supervision->seen_ticks = ticks;
    supervision->seen_cpu_us = cpu_us;
    supervision->seen_us = now_us;
    return has_ticked || has_worked;
}

static void report(struct supervision *supervision, enum supervised_phase phase) {
    bool is_alive = has_lived(supervision);
    struct buffer text = {0};
    if (supervision->watchdog_us > 0) buffer_append_text(&text, "WATCHDOG=1\n");
    if (phase != SUPERVISED_SERVING)
        buffer_append_format(&text, "EXTEND_TIMEOUT_USEC=%d\n", MORE_TIME_US);
    if (phase == SUPERVISED_STARTING) {
        buffer_append_text(&text, "STATUS=Loading: ");
        // From a slow disk data comes with hardly any work for the processor.
        uint64_t loaded = supervision->describe_loading(supervision->state, &text);
        is_alive = is_alive || loaded != supervision->seen_loaded;
        supervision->seen_loaded = loaded;
        buffer_append_u8(&text, '\n');
    }
    buffer_append_u8(&text, '\0');
    if (is_alive) tell((const char *)text.data);
    buffer_deinit(&text);
}

/* When the thread has something to say next; 0: when the phase changes. */
static uint64_t period_us(const struct supervision *supervision) {
    const uint64_t progress_us = PROGRESS_MS * 1000;
    uint64_t watchdog_us = supervision->watchdog_us / 3;
    if (supervision->phase == SUPERVISED_SERVING) return watchdog_us;
    return watchdog_us > 0 && watchdog_us < progress_us ? watchdog_us : progress_us;
}

/* Returns whether the time is over; the phase may have changed before. The lock is held. */
static bool wait_for_time(struct supervision *supervision) {
    uint64_t wait_us = period_us(supervision);
    if (wait_us == 0) {
        pthread_cond_wait(&supervision->changed, &supervision->lock);
        return false;
    }
    uint64_t end_us = clock_us(CLOCK_MONOTONIC) + wait_us;
    struct timespec end = {.tv_sec = (time_t)(end_us / 1000000),
                           .tv_nsec = (long)(end_us % 1000000) * 1000};
    return pthread_cond_timedwait(&supervision->changed, &supervision->lock, &end) != 0;
}

static void *run(void *arg) {
    struct supervision *supervision = arg;
    pthread_mutex_lock(&supervision->lock);
    while (supervision->phase != SUPERVISED_ENDED) {
        if (!wait_for_time(supervision)) continue;
        enum supervised_phase phase = supervision->phase;
        pthread_mutex_unlock(&supervision->lock);
        report(supervision, phase);
        pthread_mutex_lock(&supervision->lock);
    }
    pthread_mutex_unlock(&supervision->lock);
    return NULL;
}

struct supervision *supervision_create(enum supervisor supervisor,
                                       supervisor_describe_loading *describe_loading, void *state) {
    struct supervision *supervision = mem_alloc_zero(sizeof(*supervision));
    supervision->supervisor = supervisor;
    supervision->describe_loading = describe_loading;
    supervision->state = state;
    pthread_condattr_t attributes;
    pthread_condattr_init(&attributes);
    pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    mutex_init(&supervision->lock, LOCK_LEAF);
    pthread_cond_init(&supervision->changed, &attributes);
    pthread_condattr_destroy(&attributes);
    if (supervisor != SUPERVISOR_SYSTEMD) return supervision;
    supervision->watchdog_us = read_watchdog_us();
    tell("STATUS=Loading");
    thread_start_or_exit(&supervision->thread, "supervision", run, supervision);
    return supervision;
}

void supervision_destroy(struct supervision *supervision) {
    if (supervision == NULL) return;
    supervision_enter(supervision, SUPERVISED_ENDED);
    if (supervision->supervisor == SUPERVISOR_SYSTEMD) pthread_join(supervision->thread, NULL);
    pthread_cond_destroy(&supervision->changed);
    pthread_mutex_destroy(&supervision->lock);
    mem_free(supervision);
}

static const char *text_of(enum supervised_phase phase, bool was_ready) {
    switch (phase) {
    case SUPERVISED_STARTING:
        return "STATUS=Loading";
    case SUPERVISED_SERVING:
        return was_ready ? "STATUS=Ready to accept connections; the last attempt to end failed"
                         : "STATUS=Ready to accept connections\nREADY=1";
    case SUPERVISED_ENDING:
        return "STATUS=Ending: replicas catch up, data is saved";
    case SUPERVISED_ENDED:
        break;
    }
    return "STATUS=Ending\nSTOPPING=1";
}

static void enter(struct supervision *supervision, enum supervised_phase phase, bool is_back) {
    pthread_mutex_lock(&supervision->lock);
    if (is_back) phase = supervision->was_ready ? SUPERVISED_SERVING : SUPERVISED_STARTING;
    bool is_new = supervision->phase != phase;
    bool was_ready = supervision->was_ready;
    supervision->phase = phase;
    supervision->was_ready |= phase == SUPERVISED_SERVING;
    pthread_cond_signal(&supervision->changed);
    pthread_mutex_unlock(&supervision->lock);
    if (!is_new) return;
    if (supervision->supervisor == SUPERVISOR_SYSTEMD) tell(text_of(phase, was_ready));
    if (supervision->supervisor == SUPERVISOR_UPSTART && phase == SUPERVISED_SERVING && !was_ready)
        raise(SIGSTOP);
}

void supervision_enter(struct supervision *supervision, enum supervised_phase phase) {
    enter(supervision, phase, false);
}

void supervision_go_on(struct supervision *supervision) {
    enter(supervision, SUPERVISED_SERVING, true);
}

void supervision_tick(struct supervision *supervision) {
    atomic_fetch_add_explicit(&supervision->ticks, 1, memory_order_relaxed);
}
