/* A snapshot of the served data for lost+found/, where the lost commands can't be named. */
#include <errno.h>
#include <unistd.h>

#include "server/base/lock_order.h"
#include "server/dispatch/control/control.h"
#include "server/replication/lost_found/lost_found_internal.h"

enum {
    RETRY_US = 100 * 1000, /* While as many snapshots run as there may be. */
    RETRIES_MAX = 100,
};

struct output {
    int file;
    const struct room_maker *room;
    uint64_t left_bytes;
    int error; /* Set by the sink's thread, and read after its end. */

    pthread_mutex_t lock;
    pthread_cond_t ended;
    bool has_ended;
    enum status status;
};

static enum status write_bytes(void *state, struct bytes bytes) {
    struct output *output = state;
    errno = EFBIG;
    if (bytes.len > output->left_bytes ||
        !disk_room_write(output->room, output->file, bytes, NULL)) {
        output->error = errno;
        return STATUS_IO_ERROR;
    }
    output->left_bytes -= bytes.len;
    return STATUS_OK;
}

static void note_end(void *state, enum status status) {
    struct output *output = state;
    pthread_mutex_lock(&output->lock);
    output->has_ended = true;
    output->status = status;
    pthread_cond_signal(&output->ended);
    pthread_mutex_unlock(&output->lock);
}

static bool begin(struct replication *replication, struct output *output) {
    const struct snapshot_sink sink = {.write = write_bytes, .done = note_end, .state = output};
    for (int i = 0; i < RETRIES_MAX && !atomic_load(&replication->is_stopped); i++) {
        bool has_begun = false;
        WITH_WORLD_STOPPED (replication->modules->dispatcher, NULL)
            has_begun = snapshot_begin(replication->modules->snapshotter, &sink) != NULL;
        if (has_begun) return true;
        usleep(RETRY_US);
    }
    output->error = EBUSY;
    return false;
}

bool lost_snapshot_write(struct replication *replication, int file, uint64_t max_bytes,
                         const struct room_maker *room) {
    struct output output = {
        .file = file, .room = room, .left_bytes = max_bytes, .error = ECANCELED};
    mutex_init(&output.lock, LOCK_LEAF);
    pthread_cond_init(&output.ended, NULL);
    bool has_begun = begin(replication, &output);
    pthread_mutex_lock(&output.lock);
    while (has_begun && !output.has_ended)
        pthread_cond_wait(&output.ended, &output.lock);
    pthread_mutex_unlock(&output.lock);
    pthread_cond_destroy(&output.ended);
    pthread_mutex_destroy(&output.lock);
    errno = output.error;
    return has_begun && output.status == STATUS_OK;
}

bool lost_snapshot_write_slots(struct replication *replication, const uint8_t *slots, int file,
                               uint64_t max_bytes, const struct room_maker *room) {
    ASSERT_WORLD_STOPPED();
    struct output output = {
        .file = file, .room = room, .left_bytes = max_bytes, .error = ECANCELED};
    enum status status =
        snapshot_write_slots(replication->modules->snapshotter, slots, write_bytes, &output);
    errno = output.error;
    return status == STATUS_OK;
}
