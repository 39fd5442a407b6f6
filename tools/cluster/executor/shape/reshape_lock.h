/* Lets one run change a cluster's shape at a time. The newest run wins.
 *
 * Each run subscribes, on all its nodes, to a channel whose number is above that of every run that it
 * finds there. So the lock needs no working cluster, and ends with its process. A thread renews the
 * subscriptions on nodes that restart. When it sees a newer run, it sends SIGTERM to its own process.
 */
#pragma once

#include "tools/cluster/executor/executor.h"

struct reshape_lock;

/* Borrows its arguments. Never NULL. */
struct reshape_lock *reshape_lock_create(const struct executor *executor,
                                         const struct address *addresses, size_t count);
void reshape_lock_destroy(struct reshape_lock *lock);

/* Waits until no node that answers knows another run, for at most --cluster-wait. */
MUST_USE bool reshape_lock_wait(struct reshape_lock *lock, struct executor *executor);
