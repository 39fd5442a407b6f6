#include "tests/world/library/readiness.h"

#include <sys/epoll.h>
#include <sys/select.h>

#include "tests/world/library/clock.h"
#include "tests/world/library/signals.h"
#include "tests/world/library/world.h"

#define ALWAYS_REPORTED (POLLERR | POLLHUP)
/* The kernel completes some work later, such as that of a terminal. No task announces it. */
#define KERNEL_RECHECK_NS (50 * MILLISECOND)

/* -- watches -- */

static uint32_t wanted_by(const struct watch *watch) {
    return watch->events == 0 ? 0 : watch->events | ALWAYS_REPORTED; // 0: disarmed by EPOLLONESHOT.
}

// NOLINTBEGIN(misc-no-recursion): an epoll instance can watch another.
static uint32_t events_of(const struct file *file) {
    const struct watch *watch;
    switch (file->kind) {
    case FILE_SOCKET:
        return sockets_events(file->socket);
    case FILE_EVENT:
        return POLLOUT | (file->counter > 0 ? POLLIN : 0);
    case FILE_EPOLL:
        TAILQ_FOREACH (watch, &file->epoll.candidates, of_candidates)
            if ((events_of(watch->file) & wanted_by(watch)) != 0) return POLLIN;
        return 0;
    case FILE_STATM:
        break;
    }
    return POLLIN;
}

static void add_candidate(struct watch *watch) {
    if (!watch->is_candidate)
        TAILQ_INSERT_TAIL(&watch->epoll->epoll.candidates, watch, of_candidates);
    watch->is_candidate = true;
}

static void notify(struct watch *watch, uint32_t events) {
    if ((events & wanted_by(watch)) == 0) return;
    if (watch->task != NULL) {
        scheduler_wake_task(watch->task);
        return;
    }
    add_candidate(watch);
    readiness_announce(watch->epoll);
}

void readiness_announce(struct file *file) {
    if (file == NULL || LIST_EMPTY(&file->watches)) return;
    uint32_t events = events_of(file);
    struct watch *watch;
    LIST_FOREACH (watch, &file->watches, of_file)
        notify(watch, events);
}
// NOLINTEND(misc-no-recursion)

static void drop_candidate(struct watch *watch) {
    if (watch->is_candidate) TAILQ_REMOVE(&watch->epoll->epoll.candidates, watch, of_candidates);
    watch->is_candidate = false;
}

static struct watch *add_watch(struct watch fields) {
    struct watch *watch = POOL_TAKE(world->files.watches, "watched descriptors");
    *watch = fields;
    LIST_INSERT_HEAD(&watch->file->watches, watch, of_file);
    if (watch->task != NULL)
        LIST_INSERT_HEAD(&watch->task->watches, watch, of_owner);
    else
        LIST_INSERT_HEAD(&watch->epoll->epoll.interests, watch, of_owner);
    return watch;
}

static void remove_watch(struct watch *watch) {
    drop_candidate(watch);
    LIST_REMOVE(watch, of_file);
    LIST_REMOVE(watch, of_owner);
    POOL_RETURN(world->files.watches, watch);
}

void readiness_forget_file(struct file *file) {
    while (!LIST_EMPTY(&file->watches))
        remove_watch(LIST_FIRST(&file->watches));
    while (file->kind == FILE_EPOLL && !LIST_EMPTY(&file->epoll.interests))
        remove_watch(LIST_FIRST(&file->epoll.interests));
}

/* As in the kernel, a file stays open while a thread waits for it. */
static void watch_from_task(struct file *file, short events) {
    file->references++;
    add_watch((struct watch){
        .file = file, .task = current_task, .events = (uint16_t)events | ALWAYS_REPORTED});
}

void readiness_forget_task(struct task *task) {
    while (!LIST_EMPTY(&task->watches)) {
        struct file *file = LIST_FIRST(&task->watches)->file;
        remove_watch(LIST_FIRST(&task->watches));
        (void)file_release(file);
    }
}

/* -- waiting -- */

static enum wakeup wait_for_watches(uint64_t deadline_ns) {
    if (current_task->waits_for_kernel)
        deadline_ns = smaller(deadline_ns, world->now_ns + KERNEL_RECHECK_NS);
    return scheduler_wait(NULL, deadline_ns);
}

int readiness_await(struct file *file, short events, uint64_t deadline_ns) {
    if (world->now_ns >= deadline_ns) return EAGAIN;
    watch_from_task(file, events);
    enum wakeup wakeup = wait_for_watches(deadline_ns);
    bool is_closed = file->references == 1;
    readiness_forget_task(current_task);
    if (is_closed) return EBADF;
    bool is_restarted = wakeup == WAKEUP_RESTARTABLE && file->kind != FILE_EPOLL;
    return is_by_signal(wakeup) && !is_restarted ? EINTR : 0;
}

int readiness_await_kernel(int fd, short events, uint64_t deadline_ns) {
    while (REAL(poll)(&(struct pollfd){.fd = fd, .events = events}, 1, 0) == 0) {
        if (world->now_ns >= deadline_ns) return EAGAIN;
        scheduler_watch_kernel(fd);
        if (wait_for_watches(deadline_ns) == WAKEUP_INTERRUPTED) return EINTR;
    }
    return 0;
}

/* -- poll and select -- */

static int poll_now(struct pollfd *fds, nfds_t count) {
    int ready_count = 0;
    for (struct pollfd *one = fds; one < fds + count; one++) {
        const struct file *file = descriptors_find(one->fd);
        if (file == NULL)
            (void)REAL(poll)(one, 1, 0);
        else
            one->revents = (short)(events_of(file) & ((uint16_t)one->events | ALWAYS_REPORTED));
        ready_count += one->revents != 0;
    }
    return ready_count;
}

static int poll_until(struct pollfd *fds, nfds_t count, uint64_t deadline_ns) {
    scheduler_call(0);
    for (;;) {
        int ready_count = poll_now(fds, count);
        if (ready_count > 0 || world->now_ns >= deadline_ns) return ready_count;
        for (const struct pollfd *one = fds; one < fds + count; one++) {
            struct file *file = descriptors_find(one->fd);
            if (file != NULL) watch_from_task(file, one->events);
            if (file == NULL && one->fd >= 0) scheduler_watch_kernel(one->fd);
        }
        enum wakeup wakeup = wait_for_watches(deadline_ns);
        readiness_forget_task(current_task);
        if (is_by_signal(wakeup)) return fail_with(EINTR);
    }
}

static uint64_t deadline_after_ms(int ms) {
    const struct timespec span = timespec_of((uint64_t)ms * MILLISECOND);
    return clock_deadline_after(ms < 0 ? NULL : &span);
}

EXPORT int poll(struct pollfd *fds, nfds_t count, int ms) {
    if (!is_simulated()) return REAL(poll)(fds, count, ms);
    return poll_until(fds, count, deadline_after_ms(ms));
}

EXPORT int ppoll(struct pollfd *fds, nfds_t count, const struct timespec *limit,
                 const sigset_t *mask) {
    if (!is_simulated()) return REAL(ppoll)(fds, count, limit, mask);
    sigset_t previous;
    int result = mask != NULL && signals_swap_mask(mask, &previous)
                     ? fail_with(EINTR)
                     : poll_until(fds, count, clock_deadline_after(limit));
    if (mask != NULL) pthread_sigmask(SIG_SETMASK, &previous, NULL);
    return result;
}

EXPORT int pselect(int end, fd_set *readable, fd_set *writable, fd_set *exceptional,
                   const struct timespec *limit, const sigset_t *mask) {
    if (!is_simulated()) return REAL(pselect)(end, readable, writable, exceptional, limit, mask);
    const struct {
        fd_set *set;
        short asked;
        short reported;
    } kinds[] = {{readable, POLLIN, POLLIN | ALWAYS_REPORTED},
                 {writable, POLLOUT, POLLOUT | POLLERR},
                 {exceptional, POLLPRI, POLLPRI}};
    struct pollfd fds[FD_SETSIZE];
    nfds_t count = 0;
    for (int fd = 0; fd < end && fd < FD_SETSIZE; fd++) {
        int events = 0;
        for (size_t i = 0; i < COUNT_OF(kinds); i++)
            if (kinds[i].set != NULL && FD_ISSET(fd, kinds[i].set)) events |= kinds[i].asked;
        if (events != 0) fds[count++] = (struct pollfd){.fd = fd, .events = (short)events};
    }
    if (ppoll(fds, count, limit, mask) < 0) return -1;
    int ready_count = 0;
    for (const struct pollfd *one = fds; one < fds + count; one++) {
        if ((one->revents & POLLNVAL) != 0) return fail_with(EBADF);
        for (size_t i = 0; i < COUNT_OF(kinds); i++) {
            if ((one->events & kinds[i].asked) == 0) continue;
            if ((one->revents & kinds[i].reported) != 0)
                ready_count++;
            else
                FD_CLR(one->fd, kinds[i].set);
        }
    }
    return ready_count;
}

EXPORT int select(int end, fd_set *readable, fd_set *writable, fd_set *exceptional,
                  struct timeval *limit) {
    if (!is_simulated()) return REAL(select)(end, readable, writable, exceptional, limit);
    if (limit == NULL) return pselect(end, readable, writable, exceptional, NULL, NULL);
    const struct timespec span = {limit->tv_sec, limit->tv_usec * 1000};
    return pselect(end, readable, writable, exceptional, &span, NULL);
}

/* -- epoll -- */

EXPORT int epoll_create1(int flags) {
    int fd = REAL(epoll_create1)(flags);
    if (fd < 0 || !is_simulated()) return fd;
    struct file *file = descriptors_create(fd, FILE_EPOLL, false);
    LIST_INIT(&file->epoll.interests);
    TAILQ_INIT(&file->epoll.candidates);
    file->epoll.kernel_fd_count = 0;
    return fd;
}

EXPORT int epoll_create(int size) {
    return size > 0 ? epoll_create1(0) : fail_with(EINVAL);
}

static struct watch *find_interest(const struct file *epoll, const struct file *file, int fd) {
    struct watch *watch;
    LIST_FOREACH (watch, &file->watches, of_file)
        if (watch->epoll == epoll && watch->fd == fd) break;
    return watch;
}

EXPORT int epoll_ctl(int epoll_fd, int operation, int fd, struct epoll_event *event) {
    struct file *epoll = descriptors_find_kind(epoll_fd, FILE_EPOLL);
    struct file *file = descriptors_find(fd);
    if (epoll == NULL || file == NULL) {
        int status = REAL(epoll_ctl)(epoll_fd, operation, fd, event);
        if (epoll == NULL || status != 0) return status;
        epoll->epoll.kernel_fd_count += (operation == EPOLL_CTL_ADD) - (operation == EPOLL_CTL_DEL);
        scheduler_note_kernel_change();
        struct watch *waiter; // It may have begun to wait while the kernel had nothing to watch.
        LIST_FOREACH (waiter, &epoll->watches, of_file)
            if (waiter->task != NULL) scheduler_wake_task(waiter->task);
        return 0;
    }
    struct watch *watch = find_interest(epoll, file, fd);
    if ((watch != NULL) == (operation == EPOLL_CTL_ADD))
        return fail_with(watch != NULL ? EEXIST : ENOENT);
    if (operation == EPOLL_CTL_DEL) {
        remove_watch(watch);
        return 0;
    }
    if (watch == NULL) watch = add_watch((struct watch){.file = file, .epoll = epoll, .fd = fd});
    watch->events = event->events | ALWAYS_REPORTED;
    watch->data = event->data.u64;
    notify(watch, events_of(file));
    return 0;
}

static int collect_events(struct file *epoll, struct epoll_event *out, int most) {
    int count = 0;
    const struct watch *first_kept = NULL;
    struct watch *watch;
    while (count < most && (watch = TAILQ_FIRST(&epoll->epoll.candidates)) != NULL &&
           watch != first_kept) {
        drop_candidate(watch);
        uint32_t events = events_of(watch->file) & wanted_by(watch);
        if (events == 0) continue;
        out[count++] = (struct epoll_event){.events = events, .data.u64 = watch->data};
        if ((watch->events & EPOLLONESHOT) != 0) watch->events = 0;
        if (watch->events == 0 || (watch->events & EPOLLET) != 0) continue;
        add_candidate(watch);
        if (first_kept == NULL) first_kept = watch;
    }
    return count;
}

EXPORT int epoll_wait(int fd, struct epoll_event *out, int most, int ms) {
    if (descriptors_find_kind(fd, FILE_EPOLL) == NULL) return REAL(epoll_wait)(fd, out, most, ms);
    uint64_t deadline_ns = deadline_after_ms(ms);
    scheduler_call(0);
    for (struct file *epoll; (epoll = descriptors_find_kind(fd, FILE_EPOLL)) != NULL;) {
        bool has_kernel_fds = epoll->epoll.kernel_fd_count > 0;
        int count = has_kernel_fds ? REAL(epoll_wait)(fd, out, most, 0) : 0;
        if (count < 0) return count;
        count += collect_events(epoll, out + count, most - count);
        if (count > 0 || world->now_ns >= deadline_ns) return count;
        if (has_kernel_fds) scheduler_watch_kernel(fd);
        if (readiness_await(epoll, POLLIN, deadline_ns) == EINTR) return fail_with(EINTR);
    }
    return fail_with(EBADF);
}

/* The variant that _FORTIFY_SOURCE selects. */
// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
EXPORT int __poll_chk(struct pollfd *fds, nfds_t count, int ms, size_t size);
EXPORT int __poll_chk(struct pollfd *fds, nfds_t count, int ms, size_t size) {
    return count > size / sizeof(*fds) ? fail_with(EFAULT) : poll(fds, count, ms);
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
