/* What the threads of a link share: the lock, messages, and the end. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "server/base/thread.h"
#include "tools/cluster/executor/output/waiting.h"
#include "tools/cluster/standby/link.h"

void link_lock(struct link *link) {
    pthread_mutex_lock(&link->lock);
    link->follower.now_ms = clock_monotonic_ms();
}

void link_unlock(struct link *link) {
    pthread_mutex_unlock(&link->lock);
}

void link_sleep(const struct link *link, unsigned ms) {
    waiting_sleep_unless(ms * UINT64_C(1000), &link->is_ending);
}

void link_say(struct link *link, enum link_message kind, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    link_lock(link);
    // A refusal at the start is an error like that of any other verb.
    bool has_time = kind != LINK_FAILURE || link->follower.link != 0;
    if (kind != LINK_WARNING || !link->is_ending)
        message_print(link->executor, &link->warnings, kind, has_time, format, arguments);
    if (kind == LINK_FAILURE) {
        link->has_failed = true;
        link->is_ending = true;
    }
    link_unlock(link);
    va_end(arguments);
}

int link_open_scratch(struct link *link) {
    char path[4096];
    const char *folder = getenv("TMPDIR");
    snprintf(path, sizeof(path), "%s/dunlin-follow-XXXXXX", folder != NULL ? folder : "/tmp");
    int file = mkostemp(path, O_CLOEXEC);
    if (file < 0)
        link_say(link, LINK_FAILURE, "Can't create %s: %s. Set TMPDIR to a writable folder.", path,
                 strerror(errno));
    else
        unlink(path);
    return file;
}

bool link_start_thread(struct link *link, pthread_t *out, const char *name, void *(*run)(void *arg),
                       void *arg) {
    int error = thread_try_start(out, name, run, arg);
    if (error != 0) link_say(link, LINK_FAILURE, "Can't start a thread: %s", strerror(error));
    return error == 0;
}
