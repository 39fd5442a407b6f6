/* The floor of `scripts/bench --only floor`: an event loop that only answers, with PONG for each request.
 *
 *   bare-loop FILE    listens on 127.0.0.1; the file begins with "port NUMBER"
 */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { EVENTS_MAX = 256 };

static uint16_t read_port(const char *path) {
    char digits[6] = "";
    FILE *file = fopen(path, "r");
    if (file == NULL) return 0;
    int count = fscanf(file, "port %5s", digits);
    fclose(file);
    return count == 1 ? (uint16_t)strtoul(digits, NULL, 10) : 0;
}

static void watch(int poller, int fd) {
    epoll_ctl(poller, EPOLL_CTL_ADD, fd, &(struct epoll_event){.events = EPOLLIN, .data.fd = fd});
}

/* No argument may have a star in it. */
static void answer(int fd) {
    static const char reply[] = "+PONG\r\n";
    char input[16384];
    ssize_t len = recv(fd, input, sizeof(input), 0);
    if (len <= 0) close(fd);
    for (ssize_t i = 0; i < len; i++) {
        if (input[i] == '*') send(fd, reply, sizeof(reply) - 1, MSG_NOSIGNAL);
    }
}

int main(int argc, char **argv) {
    const struct sockaddr_in address = {.sin_family = AF_INET,
                                        .sin_port = htons(argc == 2 ? read_port(argv[1]) : 0),
                                        .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int on = 1;
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    int poller = epoll_create1(0);
    if (address.sin_port == 0 || listener < 0 || poller < 0 ||
        setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
        setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) != 0 ||
        bind(listener, (const struct sockaddr *)&address, sizeof(address)) != 0 ||
        listen(listener, SOMAXCONN) != 0) {
        fputs("bare-loop: needs a file that begins with \"port NUMBER\", and that port free\n",
              stderr);
        return 1;
    }
    watch(poller, listener);
    for (;;) {
        struct epoll_event events[EVENTS_MAX];
        int count = epoll_wait(poller, events, EVENTS_MAX, -1);
        for (int i = 0; i < count; i++) {
            if (events[i].data.fd != listener) {
                answer(events[i].data.fd);
                continue;
            }
            for (int fd; (fd = accept(listener, NULL, NULL)) >= 0;)
                watch(poller, fd);
        }
    }
}
