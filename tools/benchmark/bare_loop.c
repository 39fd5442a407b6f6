/* The floor of `scripts/bench --only floor`: an event loop that only answers, with PONG for each request.
 *
 *   bare-loop FILE    listens on 127.0.0.1; the file begins with "port NUMBER"
 *
 * With a line "value-bytes NUMBER", a GET is answered with one of 1,000 values of that length.
 */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { EVENTS_MAX = 256, VALUE_COUNT = 1000 };

/* Encoded replies, one after the other. A single one would always be in the processor's cache. */
struct values {
    char *replies; /* NULL: there are none. */
    size_t reply_len;
    size_t next;
};

/* The number in the line that begins with `name`, or 0. */
static size_t read_number(const char *path, const char *name) {
    char line[512];
    size_t number = 0;
    FILE *file = fopen(path, "r");
    if (file == NULL) return 0;
    while (fgets(line, sizeof(line), file) != NULL) {
        if (strncmp(line, name, strlen(name)) == 0) number = strtoul(line + strlen(name), NULL, 10);
    }
    fclose(file);
    return number;
}

static struct values make_values(size_t len) {
    struct values values = {.reply_len = (size_t)snprintf(NULL, 0, "$%zu\r\n\r\n", len) + len};
    if (len == 0) return values;
    values.replies = malloc(VALUE_COUNT * values.reply_len + 1);
    if (values.replies == NULL) abort();
    for (size_t i = 0; i < VALUE_COUNT; i++)
        snprintf(values.replies + i * values.reply_len, values.reply_len + 1, "$%zu\r\n%*zu\r\n",
                 len, (int)len, i % 10);
    return values;
}

static void watch(int poller, int fd) {
    epoll_ctl(poller, EPOLL_CTL_ADD, fd, &(struct epoll_event){.events = EPOLLIN, .data.fd = fd});
}

/* No argument may have a star in it. */
static void answer(int fd, struct values *values) {
    static const char reply[] = "+PONG\r\n";
    char input[16384];
    ssize_t len = recv(fd, input, sizeof(input), 0);
    if (len <= 0) close(fd);
    if (values->replies != NULL && len > 11 && memcmp(input, "*2\r\n$3\r\nGET", 11) == 0) {
        send(fd, values->replies + values->next++ % VALUE_COUNT * values->reply_len,
             values->reply_len, MSG_NOSIGNAL);
        return;
    }
    for (ssize_t i = 0; i < len; i++) {
        if (input[i] == '*') send(fd, reply, sizeof(reply) - 1, MSG_NOSIGNAL);
    }
}

int main(int argc, char **argv) {
    const uint16_t port = argc == 2 ? (uint16_t)read_number(argv[1], "port ") : 0;
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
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
    struct values values = make_values(read_number(argv[1], "value-bytes "));
    watch(poller, listener);
    for (;;) {
        struct epoll_event events[EVENTS_MAX];
        int count = epoll_wait(poller, events, EVENTS_MAX, -1);
        for (int i = 0; i < count; i++) {
            if (events[i].data.fd != listener) {
                answer(events[i].data.fd, &values);
                continue;
            }
            for (int fd; (fd = accept(listener, NULL, NULL)) >= 0;)
                watch(poller, fd);
        }
    }
}
