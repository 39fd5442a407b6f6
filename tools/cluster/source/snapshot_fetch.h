/* Fetches one snapshot from a primary, and learns where it lies in the replication stream. Backups, the
 * follower of a standby and the archiver all use it.
 */
#pragma once

#include <pthread.h>

#include "server/base/slot_set.h"
#include "tools/cluster/source/stream_reader.h"

enum snapshot_purpose {
    SNAPSHOT_FOR_BACKUP,
    SNAPSHOT_FOR_STANDBY, /* Dunlin sends only `slots`, and other servers all keys. */
    SNAPSHOT_FOR_ARCHIVE, /* Only Dunlin serves it. */
};

/* Everything is borrowed. The callbacks may be NULL, and run on the thread that fetches. */
struct snapshot_request {
    enum snapshot_purpose purpose;
    bool is_urgent; /* Writers are paused until the snapshot begins. */
    const struct slot_set *slots;
    const char *path; /* The file gets this name when it is whole and durable. */
    int file;         /* Is written if there is no path. */
    /* Called between the handshake and PSYNC. It may wait; false ends the fetch. */
    bool (*may_begin)(void *arg);
    /* Called when the server has fixed which writes the snapshot has. */
    void (*note_begin)(void *arg);
    _Atomic uint64_t *total_bytes; /* NULL, or a counter that several fetches add to. */
    void *arg;
};

struct snapshot_fetch {
    _Atomic uint64_t received_bytes;
    /* The snapshot's position. The id is empty if the server has named none. */
    char replication_id[REPLICATION_ID_CAP];
    uint64_t offset;

    struct snapshot_request request;
    pthread_mutex_t lock; /* For `socket`. */
    int socket;           /* A duplicate by which another thread cancels the fetch, or -1. */
    _Atomic bool is_cancelled;
};

/* A fetch owns nothing while it does not run, so it needs no deinit. */
void snapshot_fetch_init(struct snapshot_fetch *fetch);
/* Returns when the snapshot has arrived. `client` is of no use afterwards. False: the reason was appended
 * to `error`. */
MUST_USE bool snapshot_fetch_run(struct snapshot_fetch *fetch, struct client *client,
                                 const struct snapshot_request *request, struct buffer *error);
/* Makes the fetch fail at once with "Interrupted", also one that has not begun. Any thread. */
void snapshot_fetch_cancel(struct snapshot_fetch *fetch);
