/* What the threads of a link share: the lock, messages, and the end. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "tools/cluster/standby/link.h"

enum { REPEAT_MS = 30000, NAP_MS = 20 };

void link_lock(struct link *link) {
    pthread_mutex_lock(&link->lock);
    link->follower.now_ms = clock_monotonic_ms();
}

void link_unlock(struct link *link) {
    pthread_mutex_unlock(&link->lock);
}

void link_sleep(const struct link *link, unsigned ms) {
    for (unsigned slept = 0; slept < ms && !link->is_ending; slept += NAP_MS)
        usleep(NAP_MS * 1000);
}

static bool is_news(struct link *link, const char *text) {
    uint64_t digest = site_digest(text);
    size_t oldest = 0;
    for (size_t i = 0; i < ARRAY_COUNT(link->warnings); i++) {
        if (link->warnings[i].digest == digest &&
            link->follower.now_ms < link->warnings[i].until_ms)
            return false;
        if (link->warnings[i].until_ms < link->warnings[oldest].until_ms) oldest = i;
    }
    link->warnings[oldest].digest = digest;
    link->warnings[oldest].until_ms = link->follower.now_ms + REPEAT_MS;
    return true;
}

/* Writes "2027-01-31T12:00:00.000Z ". */
static void format_time(char *out, size_t cap) {
    uint64_t now_ms = clock_wall_ms();
    time_t seconds = (time_t)(now_ms / 1000);
    struct tm parts = {0};
    gmtime_r(&seconds, &parts);
    size_t len = strftime(out, cap, "%FT%T", &parts);
    snprintf(out + len, cap - len, ".%03uZ ", (unsigned)(now_ms % 1000));
}

void link_say(struct link *link, enum link_message kind, const char *format, ...) {
    struct report *report = &link->executor->report;
    char text[1024];
    char now[48] = "";
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    for (char *end = text; (end = strchr(end, '\n')) != NULL;)
        *end = end[1] == '\0' ? '\0' : ' ';
    link_lock(link);
    // A refusal at the start is an error like that of any other verb.
    if (kind != LINK_FAILURE || link->follower.link != 0) format_time(now, sizeof(now));
    if (kind == LINK_NOTICE) report_info(report, "%s>>> %s\n", now, text);
    if (kind == LINK_WARNING && !link->is_ending && is_news(link, text))
        report_warning(report, "%s*** %s\n", now, text);
    if (kind == LINK_FAILURE) {
        report_error(report, "%s[ERR] %s\n", now, text);
        link->has_failed = true;
        link->is_ending = true;
    }
    executor_flush(link->executor);
    link_unlock(link);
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

bool link_start_thread(struct link *link, pthread_t *out, void *(*run)(void *arg), void *arg) {
    int error = pthread_create(out, NULL, run, arg);
    if (error != 0) link_say(link, LINK_FAILURE, "Can't start a thread: %s", strerror(error));
    return error == 0;
}
