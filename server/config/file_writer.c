#include "server/config/file_writer.h"

#include <errno.h>
#include <string.h>

#include "server/base/background.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/config/config_internal.h"

/* The new contents of one file. Once it has begun, only the writer's thread changes it. */
struct version {
    struct version *next;
    char *path; /* Absolute. */
    struct buffer text;
    struct file_write *writes; /* In the order of their arrival. */
    struct file_write **writes_end;
    bool has_begun;
    bool needs_previous; /* It is written only if the version before it in the queue was. */
};

struct file_writer {
    struct background *thread; /* Has one job for each version. */
    pthread_mutex_t lock;
    struct version *versions; /* The oldest is first. */
    int last_error; /* Of the latest version that has ended. Only the writer's thread uses it. */
};

struct file_writer *file_writer_create(const char *cpus) {
    struct file_writer *writer = mem_alloc_zero(sizeof(*writer));
    mutex_init(&writer->lock, LOCK_LEAF);
    writer->thread = background_create("config-writer", cpus);
    return writer;
}

void file_writer_destroy(struct file_writer *writer) {
    if (writer == NULL) return;
    background_destroy(writer->thread);
    pthread_mutex_destroy(&writer->lock);
    mem_free(writer);
}

static void write_oldest(void *arg) {
    struct file_writer *writer = arg;
    pthread_mutex_lock(&writer->lock);
    struct version *version = writer->versions;
    version->has_begun = true;
    pthread_mutex_unlock(&writer->lock);

    int error = version->needs_previous ? writer->last_error : 0;
    if (error == 0 &&
        config_file_io.replace(version->path, buffer_view(&version->text)) != STATUS_OK)
        error = errno;
    writer->last_error = error;
    if (error != 0 && version->writes == NULL)
        log_warning("Could not write '%s': %s", version->path, strerror(error));

    // A client that has its reply may edit the file, so readers must be sent to the file before that.
    pthread_mutex_lock(&writer->lock);
    writer->versions = version->next;
    for (struct file_write *write = version->writes; write != NULL; write = write->next) {
        if (error == 0 && write->saved_tag != NULL) atomic_store(write->saved_tag, write->tag);
    }
    pthread_mutex_unlock(&writer->lock);
    for (struct file_write *write = version->writes, *next; write != NULL; write = next) {
        next = write->next;
        write->done(write, error);
    }
    buffer_deinit(&version->text);
    mem_free(version->path);
    mem_free(version);
}

/* The lock is held. NULL: the file has no pending version. */
static struct version *find_newest(const struct file_writer *writer, const char *path) {
    struct version *newest = NULL;
    for (struct version *version = writer->versions; version != NULL; version = version->next) {
        if (strcmp(version->path, path) == 0) newest = version;
    }
    return newest;
}

/* The lock is held. */
static struct version *add_version(struct file_writer *writer, const char *path) {
    struct version **link = &writer->versions;
    while (*link != NULL)
        link = &(*link)->next;
    struct version *version = *link = mem_alloc_zero(sizeof(*version));
    version->path = bytes_copy_text(bytes_of_text(path));
    version->writes_end = &version->writes;
    background_defer(writer->thread, write_oldest, writer);
    return version;
}

/* The lock is held. `write` may be NULL. */
static void fill_version(struct version *version, struct buffer *text, struct file_write *write) {
    buffer_deinit(&version->text);
    version->text = *text;
    *text = (struct buffer){0};
    if (write == NULL) return;
    write->next = NULL;
    *version->writes_end = write;
    version->writes_end = &write->next;
}

void file_writer_replace_take(struct file_writer *writer, const char *path, struct buffer *text,
                              struct file_write *write) {
    char *absolute = config_absolute_path(path);
    pthread_mutex_lock(&writer->lock);
    struct version *version = find_newest(writer, absolute);
    if (version == NULL || version->has_begun) version = add_version(writer, absolute);
    fill_version(version, text, write);
    pthread_mutex_unlock(&writer->lock);
    mem_free(absolute);
}

void file_writer_replace_both_take(struct file_writer *writer, const char *first_path,
                                   struct buffer *first_text, const char *path, struct buffer *text,
                                   struct file_write *write) {
    char *first_absolute = config_absolute_path(first_path);
    char *absolute = config_absolute_path(path);
    pthread_mutex_lock(&writer->lock);
    struct version *first = find_newest(writer, first_absolute);
    struct version *second = find_newest(writer, absolute);
    bool has_waiting_pair = first != NULL && !first->has_begun && second != NULL &&
                            first->next == second && second->needs_previous;
    if (!has_waiting_pair) {
        first = add_version(writer, first_absolute);
        second = add_version(writer, absolute);
        second->needs_previous = true;
    }
    fill_version(first, first_text, NULL);
    fill_version(second, text, write);
    pthread_mutex_unlock(&writer->lock);
    mem_free(first_absolute);
    mem_free(absolute);
}

bool file_writer_read_pending(struct file_writer *writer, const char *path, struct buffer *out) {
    char *absolute = config_absolute_path(path);
    pthread_mutex_lock(&writer->lock);
    const struct version *version = find_newest(writer, absolute);
    if (version != NULL) buffer_append_bytes(out, buffer_view(&version->text));
    pthread_mutex_unlock(&writer->lock);
    mem_free(absolute);
    return version != NULL;
}

static void do_nothing(void *arg) {
    (void)arg;
}

void file_writer_wait(struct file_writer *writer) {
    background_call(writer->thread, do_nothing, NULL);
}
