/* The epoll instance behind a libev loop. On the loop's thread. */
#pragma once

struct ev_loop;

/* libev may replace the descriptor in any event-loop iteration. */
int poller_fd(struct ev_loop *ev);

/* Removes a socket that has no active watcher. libev does that only after the socket's next event,
 * which wakes the thread for nothing. Set the watchers anew before their next start. */
void poller_remove(struct ev_loop *ev, int fd);
