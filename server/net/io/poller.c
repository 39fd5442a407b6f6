#include "server/net/io/poller.h"

#include <stddef.h>
#include <sys/epoll.h>

#include <ev.h>

/* libev shows the descriptor of a loop only to a watcher that embeds the loop. */
int poller_fd(struct ev_loop *ev) {
    ev_embed embed;
    ev_embed_init(&embed, NULL, ev);
    ev_embed_start(ev, &embed);
    int fd = embed.io.fd;
    ev_embed_stop(ev, &embed);
    return fd;
}

void poller_remove(struct ev_loop *ev, int fd) {
    (void)epoll_ctl(poller_fd(ev), EPOLL_CTL_DEL, fd, NULL); // If that fails, it was not there.
}
