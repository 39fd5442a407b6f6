/* Tells a server whose workers are parked for useful work from one that hangs. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct dispatcher;
struct dispatch_worker;

/* A slow script has just served the other clients. Any thread. */
void dispatcher_note_progress(struct dispatcher *dispatcher);

/* A command begins or ends loading the data set with everything parked. Any thread. */
void dispatcher_note_reloading(struct dispatcher *dispatcher, bool is_reloading);

/* True when the workers are parked, and the server has made progress since the last call: it loads
 * data, a slow script answers BUSY, or exclusive sections follow each other. `worker` is any worker
 * with a turn. `*inout_seen` is the caller's, at first 0. Any thread. */
bool dispatch_progresses_while_parked(struct dispatch_worker *worker, uint64_t *inout_seen);
