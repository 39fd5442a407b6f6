/* Streams talk over socket pairs, with the certificates of tests/system/tls_files.py. */
#include <arpa/inet.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <criterion/criterion.h>
#include <openssl/err.h>
#include <openssl/ssl.h>

#include "server/base/mem.h"
#include "server/base/rng.h"
#include "server/tls/tls.h"

#define STEPS_MAX 100000

/* --- Contexts --------------------------------------------------------------------------------- */

/* The path of a file in the folder of test certificates. Eight may be in use at a time. */
static const char *file(const char *name) {
    static char paths[8][512];
    static unsigned next;
    char *path = paths[next++ % 8];
    const char *folder = getenv("DUNLIN_TLS_FILES");
    snprintf(path, sizeof(paths[0]), "%s/%s", folder == NULL ? "." : folder, name);
    return path;
}

static const char *file_of(const char *name, const char *ending) {
    char whole[64];
    snprintf(whole, sizeof(whole), "%s.%s", name, ending);
    return file(whole);
}

/* Shows the certificate `name` (NULL: none) and trusts the authority `ca`. */
static struct tls_settings settings_of(const char *name, const char *ca,
                                       enum tls_peer_check check) {
    return (struct tls_settings){
        .certificate_file = name == NULL ? NULL : file_of(name, "crt"),
        .key_file = name == NULL ? NULL : file_of(name, "key"),
        .ca_file = ca == NULL ? NULL : file_of(ca, "crt"),
        .peer_check = check,
    };
}

static struct tls_context *server_context(const struct tls_settings *settings) {
    char error[256] = "";
    struct tls_context *context = tls_context_create_server(settings, error, sizeof(error));
    cr_assert_not_null(context, "%s", error);
    return context;
}

static struct tls_context *client_context(const struct tls_settings *settings) {
    char error[256] = "";
    struct tls_context *context = tls_context_create_client(settings, error, sizeof(error));
    cr_assert_not_null(context, "%s", error);
    return context;
}

/* --- Two streams that talk -------------------------------------------------------------------- */

struct pair {
    struct tls_stream *server;
    struct tls_stream *client;
    int server_fd;
    int client_fd;
};

static void open_sockets(int fds[2], int flags) {
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM | flags, 0, fds), 0);
}

/* Both ends of a connection, before the handshake. Contexts are released with the streams. */
static struct pair pair_on(int server_fd, int client_fd, const struct tls_settings *server,
                           const struct tls_settings *client) {
    struct tls_context *server_side = server_context(server);
    struct tls_context *client_side = client_context(client);
    struct pair pair = {
        .server = tls_stream_accept(server_side, server_fd),
        .client = tls_stream_connect(client_side, client_fd, "localhost", true),
        .server_fd = server_fd,
        .client_fd = client_fd,
    };
    tls_context_unref(server_side);
    tls_context_unref(client_side);
    return pair;
}

static struct pair pair_with(const struct tls_settings *server, const struct tls_settings *client) {
    int fds[2];
    open_sockets(fds, SOCK_NONBLOCK);
    return pair_on(fds[0], fds[1], server, client);
}

static bool is_waiting(enum tls_progress progress) {
    return progress == TLS_WANTS_READ || progress == TLS_WANTS_WRITE;
}

/* Until neither side waits any more, or both do and nothing moves. */
static void shake_hands(struct pair *pair, enum tls_progress *server, enum tls_progress *client) {
    *server = *client = TLS_WANTS_READ;
    for (int i = 0; i < 100 && (is_waiting(*server) || is_waiting(*client)); i++) {
        if (is_waiting(*client)) *client = tls_stream_handshake(pair->client);
        if (is_waiting(*server)) *server = tls_stream_handshake(pair->server);
    }
}

static void pair_close(struct pair *pair) {
    tls_stream_destroy(pair->client);
    tls_stream_destroy(pair->server);
    close(pair->client_fd);
    close(pair->server_fd);
}

static struct pair connected_pair(void) {
    struct tls_settings server = settings_of("server", NULL, TLS_PEER_UNCHECKED);
    struct tls_settings client = settings_of(NULL, "ca", TLS_PEER_REQUIRED);
    struct pair pair = pair_with(&server, &client);
    enum tls_progress server_end;
    enum tls_progress client_end;
    shake_hands(&pair, &server_end, &client_end);
    cr_assert_eq(server_end, TLS_DONE, "%s", tls_stream_error(pair.server));
    cr_assert_eq(client_end, TLS_DONE, "%s", tls_stream_error(pair.client));
    return pair;
}

static void say(struct tls_stream *stream, const char *text) {
    size_t len = 0;
    cr_assert_eq(tls_stream_write(stream, bytes_of_text(text), &len), TLS_DONE, "%s",
                 tls_stream_error(stream));
    cr_assert_eq(len, strlen(text));
}

static void hear(struct tls_stream *stream, const char *expected) {
    char text[256];
    size_t len = 0;
    cr_assert_eq(tls_stream_read(stream, text, sizeof(text), &len), TLS_DONE, "%s",
                 tls_stream_error(stream));
    cr_assert(bytes_equal_text(bytes_of(text, len), expected), "%.*s", (int)len, text);
}

static void expect_read(struct tls_stream *stream, enum tls_progress expected) {
    char text[256];
    size_t len = 0;
    enum tls_progress progress = tls_stream_read(stream, text, sizeof(text), &len);
    cr_assert_eq(progress, expected, "%d, not %d: %s", progress, expected,
                 tls_stream_error(stream));
}

Test(tls, carries_data_both_ways) {
    struct pair pair = connected_pair();
    cr_assert_str_eq(tls_stream_protocol(pair.server), "TLSv1.3");
    cr_assert_str_eq(tls_stream_cipher(pair.server), tls_stream_cipher(pair.client));
    expect_read(pair.server, TLS_WANTS_READ);
    say(pair.client, "PING");
    hear(pair.server, "PING");
    say(pair.server, "PONG");
    hear(pair.client, "PONG");
    cr_assert_not(tls_stream_has_input(pair.client));
    pair_close(&pair);
}

Test(tls, a_read_returns_all_records_that_have_arrived) {
    struct pair pair = connected_pair();
    say(pair.client, "one ");
    say(pair.client, "two ");
    say(pair.client, "three");
    hear(pair.server, "one two three");
    pair_close(&pair);
}

Test(tls, tells_of_data_that_no_event_will_tell_of) {
    struct pair pair = connected_pair();
    say(pair.client, "ab");
    say(pair.client, "c");
    char byte;
    size_t len;
    for (const char *expected = "abc"; *expected != '\0'; expected++) {
        cr_assert_eq(tls_stream_read(pair.server, &byte, 1, &len), TLS_DONE);
        cr_assert_eq(byte, *expected);
        cr_assert_eq(tls_stream_has_input(pair.server), expected[1] != '\0');
    }
    pair_close(&pair);
}

Test(tls, errors_of_other_code_in_the_thread_do_no_harm) {
    struct pair pair = connected_pair();
    ERR_raise(ERR_LIB_EVP, ERR_R_INTERNAL_ERROR);
    expect_read(pair.server, TLS_WANTS_READ);
    cr_assert_eq(ERR_peek_error(), 0);
    pair_close(&pair);
}

/* --- Records that arrive in pieces ------------------------------------------------------------ */

/* A wire that carries up to `step` bytes at a time from one socket to the other. */
static size_t carry(int from, int to, size_t step) {
    char bytes[4096];
    ssize_t len = recv(from, bytes, step < sizeof(bytes) ? step : sizeof(bytes), MSG_DONTWAIT);
    if (len <= 0) return 0;
    cr_assert_eq(send(to, bytes, (size_t)len, 0), len);
    return (size_t)len;
}

Test(tls, a_handshake_may_arrive_byte_by_byte) {
    struct tls_settings server = settings_of("server", "ca", TLS_PEER_REQUIRED);
    struct tls_settings client = settings_of("client", "ca", TLS_PEER_REQUIRED);
    int near[2];
    int far[2];
    open_sockets(near, SOCK_NONBLOCK);
    open_sockets(far, SOCK_NONBLOCK);
    struct pair pair = pair_on(near[0], far[0], &server, &client);
    enum tls_progress server_end = TLS_WANTS_READ;
    enum tls_progress client_end = TLS_WANTS_READ;
    for (int i = 0; i < STEPS_MAX && (server_end != TLS_DONE || client_end != TLS_DONE); i++) {
        if (client_end != TLS_DONE) client_end = tls_stream_handshake(pair.client);
        if (server_end != TLS_DONE) server_end = tls_stream_handshake(pair.server);
        cr_assert(server_end == TLS_DONE || is_waiting(server_end));
        carry(far[1], near[1], 1);
        carry(near[1], far[1], 1);
    }
    cr_assert_eq(server_end, TLS_DONE);
    pair_close(&pair);
    close(near[1]);
    close(far[1]);
}

/* On a blocking socket a read may wait for the first record only. */
Test(tls, half_a_record_keeps_nobody_waiting, .timeout = 20) {
    struct tls_settings server = settings_of("server", NULL, TLS_PEER_UNCHECKED);
    struct tls_settings client = settings_of(NULL, "ca", TLS_PEER_REQUIRED);
    int near[2];
    int far[2];
    open_sockets(near, 0);
    open_sockets(far, SOCK_NONBLOCK);
    struct pair pair = pair_on(near[0], far[0], &server, &client);
    fcntl(near[0], F_SETFL, O_NONBLOCK);
    enum tls_progress server_end = TLS_WANTS_READ;
    enum tls_progress client_end = TLS_WANTS_READ;
    for (int i = 0; i < 100; i++) {
        if (client_end != TLS_DONE) client_end = tls_stream_handshake(pair.client);
        if (server_end != TLS_DONE) server_end = tls_stream_handshake(pair.server);
        carry(far[1], near[1], 4096);
        carry(near[1], far[1], 4096);
    }
    cr_assert_eq(server_end, TLS_DONE);
    fcntl(near[0], F_SETFL, 0);
    say(pair.client, "whole");
    size_t whole = carry(far[1], near[1], 4096);
    say(pair.client, "half");
    cr_assert_lt(carry(far[1], near[1], 10), whole);
    hear(pair.server, "whole");
    cr_assert_not(tls_stream_has_input(pair.server));
    carry(far[1], near[1], 4096);
    hear(pair.server, "half");
    pair_close(&pair);
    close(near[1]);
    close(far[1]);
}

/* --- Large writes ----------------------------------------------------------------------------- */

/* Writes `text` from a fresh copy each time, often a shorter one, while the other side reads. */
static void send_from_changing_places(struct tls_stream *from, struct tls_stream *to,
                                      struct bytes text) {
    uint8_t *received = mem_alloc(text.len);
    size_t sent = 0;
    size_t arrived = 0;
    for (int i = 0; i < STEPS_MAX && arrived < text.len; i++) {
        size_t len = 0;
        if (sent < text.len) {
            struct bytes rest = bytes_from(text, sent);
            if (i % 3 > 0 && rest.len > (size_t)i % 1000 + 1) rest.len = (size_t)i % 1000 + 1;
            uint8_t *copy = mem_alloc(rest.len);
            memcpy(copy, rest.data, rest.len);
            if (tls_stream_write(from, bytes_of(copy, rest.len), &len) == TLS_DONE) sent += len;
            memset(copy, 'x', rest.len);
            mem_free(copy);
        }
        if (tls_stream_read(to, received + arrived, text.len - arrived, &len) == TLS_DONE)
            arrived += len;
    }
    cr_assert_eq(arrived, text.len, "%zu of %zu bytes: %s", arrived, text.len,
                 tls_stream_error(from));
    cr_assert(bytes_equal(bytes_of(received, arrived), text));
    mem_free(received);
}

static struct bytes random_text(size_t len) {
    uint8_t *text = mem_alloc(len);
    struct rng rng;
    rng_seed(&rng, 7);
    for (size_t i = 0; i < len; i++)
        text[i] = (uint8_t)rng_next(&rng);
    return bytes_of(text, len);
}

Test(tls, a_write_may_be_repeated_from_elsewhere_in_other_pieces) {
    struct pair pair = connected_pair();
    struct bytes text = random_text(1000000);
    send_from_changing_places(pair.server, pair.client, text);
    send_from_changing_places(pair.client, pair.server, text);
    mem_free((void *)text.data);
    pair_close(&pair);
}

Test(tls, pieces_arrive_in_order_through_a_full_socket) {
    static const size_t sizes[] = {1, 8, 0, 32768, 2, 16384, 16383, 0, 0, 16385, 100, 300000, 7};
    struct pair pair = connected_pair();
    struct bytes text = random_text(3000000);
    uint8_t *received = mem_alloc(text.len);
    size_t sent = 0;
    size_t arrived = 0;
    for (size_t step = 0; step < STEPS_MAX && arrived < text.len; step++) {
        struct iovec pieces[5];
        struct bytes rest = bytes_from(text, sent);
        for (size_t i = 0; i < ARRAY_COUNT(pieces); i++) {
            size_t size = sizes[(step + i) % ARRAY_COUNT(sizes)];
            pieces[i] = (struct iovec){(void *)rest.data, size < rest.len ? size : rest.len};
            rest = bytes_from(rest, pieces[i].iov_len);
        }
        size_t len = 0;
        if (sent < text.len && tls_stream_write_pieces(pair.server, pieces, 5, &len) == TLS_DONE)
            sent += len;
        cr_assert_neq(tls_stream_flush(pair.server), TLS_FAILED);
        size_t cap = text.len - arrived < 9000 ? text.len - arrived : 9000;
        if (tls_stream_read(pair.client, received + arrived, cap, &len) == TLS_DONE) arrived += len;
    }
    cr_assert(bytes_equal(bytes_of(received, arrived), text));
    mem_free(received);
    mem_free((void *)text.data);
    pair_close(&pair);
}

static ssize_t count_send(void *arg, const void *data, size_t len) {
    (void)data;
    ++*(int *)arg;
    return (ssize_t)len;
}

Test(tls, a_reply_of_three_records_takes_one_send) {
    static const struct tls_carrier carrier = {.send = count_send};
    static char value[32768];
    const struct iovec pieces[] = {{value, 8}, {value, sizeof(value)}, {value, 2}};
    struct pair pair = connected_pair();
    int send_count = 0;
    size_t len = 0;
    tls_stream_set_carrier(pair.server, &carrier, &send_count);
    cr_assert_eq(tls_stream_write_pieces(pair.server, pieces, 3, &len), TLS_DONE);
    cr_assert_eq(len, sizeof(value) + 10);
    cr_assert_eq(send_count, 1);
    pair_close(&pair);
}

/* The kernel encrypts on TCP only, and where it can. Nothing may depend on whether it does. */
Test(tls, large_writes_go_through_the_kernel_where_it_can) {
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof(address);
    cr_assert_eq(bind(listener, (struct sockaddr *)&address, size), 0);
    cr_assert_eq(listen(listener, 1), 0);
    cr_assert_eq(getsockname(listener, (struct sockaddr *)&address, &size), 0);
    int client_fd = socket(AF_INET, SOCK_STREAM, 0);
    cr_assert_eq(connect(client_fd, (struct sockaddr *)&address, size), 0);
    int server_fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK);
    fcntl(client_fd, F_SETFL, O_NONBLOCK);

    struct tls_settings server = settings_of("server", NULL, TLS_PEER_UNCHECKED);
    struct tls_settings client = settings_of(NULL, "ca", TLS_PEER_REQUIRED);
    server.wants_ktls = true;
    struct pair pair = pair_on(server_fd, client_fd, &server, &client);
    enum tls_progress server_end;
    enum tls_progress client_end;
    for (int i = 0; i < 30000; i++) {
        shake_hands(&pair, &server_end, &client_end);
        if (server_end == TLS_DONE && client_end == TLS_DONE) break;
        usleep(1000);
    }
    cr_assert_eq(server_end, TLS_DONE, "%s", tls_stream_error(pair.server));
    cr_log_info("by the kernel: %d", tls_stream_uses_kernel(pair.server));
    cr_assert_not(tls_stream_uses_kernel(pair.client));
    struct bytes text = random_text(1000000);
    send_from_changing_places(pair.server, pair.client, text);
    send_from_changing_places(pair.client, pair.server, text);
    mem_free((void *)text.data);
    tls_stream_destroy(pair.server);
    pair.server = NULL;
    expect_read(pair.client, TLS_CLOSED);
    pair_close(&pair);
    close(listener);
}

/* --- Ends ------------------------------------------------------------------------------------- */

Test(tls, a_goodbye_ends_what_is_read_and_not_what_is_written) {
    struct pair pair = connected_pair();
    say(pair.client, "last words");
    tls_stream_destroy(pair.client);
    pair.client = NULL;
    hear(pair.server, "last words");
    cr_assert(tls_stream_has_input(pair.server)); // The goodbye was read with the words.
    expect_read(pair.server, TLS_CLOSED);
    cr_assert_not(tls_stream_has_input(pair.server));
    say(pair.server, "answer");
    pair_close(&pair);
}

Test(tls, a_client_that_ends_its_half_of_the_socket_is_answered) {
    struct pair pair = connected_pair();
    say(pair.client, "question");
    shutdown(pair.client_fd, SHUT_WR);
    hear(pair.server, "question");
    expect_read(pair.server, TLS_CLOSED);
    say(pair.server, "answer");
    hear(pair.client, "answer");
    pair_close(&pair);
}

/* A signal would end this process. */
Test(tls, writing_to_a_peer_that_has_gone_raises_no_signal) {
    struct pair pair = connected_pair();
    close(pair.client_fd);
    pair.client_fd = -1;
    size_t len;
    enum tls_progress progress = tls_stream_write(pair.server, BYTES_LITERAL("hello"), &len);
    cr_assert_eq(progress, TLS_FAILED);
    cr_assert_str_eq(tls_stream_error(pair.server), "Broken pipe");
    pair_close(&pair);
}

/* --- Who is refused --------------------------------------------------------------------------- */

static void expect_text(const char *text, const char *expected) {
    cr_assert_not_null(strstr(text, expected), "'%s' does not say '%s'", text, expected);
}

Test(tls, clients_refuse_servers_that_they_cannot_trust) {
    static const struct {
        const char *certificate;
        const char *error; /* NULL: accepted. */
    } cases[] = {
        {"server", NULL},
        {"chain", NULL},
        {"stranger", "unable to get local issuer certificate"},
        {"expired", "certificate has expired"},
        {"future", "certificate is not yet valid"},
        {"elsewhere", "hostname mismatch"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct tls_settings server = settings_of(cases[i].certificate, NULL, TLS_PEER_UNCHECKED);
        struct tls_settings client = settings_of(NULL, "ca", TLS_PEER_REQUIRED);
        struct pair pair = pair_with(&server, &client);
        enum tls_progress server_end;
        enum tls_progress client_end;
        shake_hands(&pair, &server_end, &client_end);
        cr_assert_eq(client_end, cases[i].error == NULL ? TLS_DONE : TLS_FAILED, "%s: %s",
                     cases[i].certificate, tls_stream_error(pair.client));
        if (cases[i].error != NULL) {
            expect_text(tls_stream_error(pair.client), "the peer's certificate is refused: ");
            expect_text(tls_stream_error(pair.client), cases[i].error);
            expect_text(tls_stream_error(pair.server), "the peer refuses: ");
        }
        pair_close(&pair);
    }
}

Test(tls, servers_check_clients_as_far_as_they_are_told) {
    static const struct {
        const char *certificate;
        enum tls_peer_check check;
        const char *error;
        const char *client_hears;
    } cases[] = {
        {"client", TLS_PEER_REQUIRED, NULL, NULL},
        {NULL, TLS_PEER_REQUIRED, "the peer shows no certificate", "a certificate is required"},
        {"stranger", TLS_PEER_REQUIRED, "unable to get local issuer certificate", "unknown CA"},
        {"expired", TLS_PEER_REQUIRED, "certificate has expired", "certificate expired"},
        {NULL, TLS_PEER_OPTIONAL, NULL, NULL},
        {"client", TLS_PEER_OPTIONAL, NULL, NULL},
        {"stranger", TLS_PEER_OPTIONAL, "unable to get local issuer certificate", "unknown CA"},
        {"stranger", TLS_PEER_UNCHECKED, NULL, NULL},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct tls_settings server = settings_of("server", "ca", cases[i].check);
        struct tls_settings client = settings_of(cases[i].certificate, "ca", TLS_PEER_REQUIRED);
        struct pair pair = pair_with(&server, &client);
        enum tls_progress server_end;
        enum tls_progress client_end;
        shake_hands(&pair, &server_end, &client_end);
        cr_assert_eq(client_end, TLS_DONE); // TLS 1.3: the server has not looked yet.
        cr_assert_eq(server_end, cases[i].error == NULL ? TLS_DONE : TLS_FAILED, "%zu: %s", i,
                     tls_stream_error(pair.server));
        if (cases[i].error != NULL) {
            expect_text(tls_stream_error(pair.server), cases[i].error);
            expect_read(pair.client, TLS_FAILED);
            expect_text(tls_stream_error(pair.client), cases[i].client_hears);
        }
        pair_close(&pair);
    }
}

Test(tls, a_lone_certificate_is_completed_from_the_ca_file) {
    struct tls_settings server = settings_of("leaf", "middle-ca", TLS_PEER_UNCHECKED);
    struct tls_settings client = settings_of(NULL, "ca", TLS_PEER_REQUIRED);
    struct pair pair = pair_with(&server, &client);
    enum tls_progress server_end;
    enum tls_progress client_end;
    shake_hands(&pair, &server_end, &client_end);
    cr_assert_eq(client_end, TLS_DONE, "%s", tls_stream_error(pair.client));
    pair_close(&pair);
}

Test(tls, who_writes_first_hears_why_it_was_refused) {
    struct tls_settings server = settings_of("server", "ca", TLS_PEER_REQUIRED);
    struct tls_settings client = settings_of(NULL, "ca", TLS_PEER_REQUIRED);
    struct pair pair = pair_with(&server, &client);
    enum tls_progress server_end;
    enum tls_progress client_end;
    shake_hands(&pair, &server_end, &client_end);
    tls_stream_destroy(pair.server);
    pair.server = NULL;
    close(pair.server_fd);
    pair.server_fd = -1;
    size_t len;
    cr_assert_eq(tls_stream_write(pair.client, BYTES_LITERAL("PING"), &len), TLS_FAILED);
    expect_text(tls_stream_error(pair.client), "a certificate is required");
    pair_close(&pair);
}

Test(tls, knows_a_checked_peer_by_name) {
    char name[64];
    static const enum tls_peer_check checks[] = {TLS_PEER_REQUIRED, TLS_PEER_UNCHECKED};
    for (size_t i = 0; i < ARRAY_COUNT(checks); i++) {
        struct tls_settings server = settings_of("server", "ca", checks[i]);
        struct tls_settings client = settings_of("client", "ca", TLS_PEER_REQUIRED);
        struct pair pair = pair_with(&server, &client);
        enum tls_progress server_end;
        enum tls_progress client_end;
        shake_hands(&pair, &server_end, &client_end);
        bool is_known = checks[i] == TLS_PEER_REQUIRED;
        cr_assert_eq(tls_stream_peer_common_name(pair.server, name, sizeof(name)), is_known);
        if (is_known) cr_assert_str_eq(name, "client");
        cr_assert_eq(tls_stream_peer_uri(pair.server, 0, name, sizeof(name)), is_known);
        if (is_known) cr_assert_str_eq(name, "urn:dunlin:client");
        cr_assert_not(tls_stream_peer_common_name(pair.server, name, 6)); // Too small for it.
        cr_assert_not(tls_stream_peer_uri(pair.client, 0, name, sizeof(name)));
        pair_close(&pair);
    }
}

/* --- What is no TLS --------------------------------------------------------------------------- */

static void expect_refusal(struct bytes sent, bool as_server, const char *error) {
    int fds[2];
    open_sockets(fds, SOCK_NONBLOCK);
    struct tls_settings settings = settings_of("server", "ca", TLS_PEER_UNCHECKED);
    struct tls_context *context = as_server ? server_context(&settings) : client_context(&settings);
    struct tls_stream *stream = as_server ? tls_stream_accept(context, fds[0])
                                          : tls_stream_connect(context, fds[0], NULL, false);
    cr_assert_eq(tls_stream_handshake(stream), TLS_WANTS_READ);
    cr_assert_eq(send(fds[1], sent.data, sent.len, 0), (ssize_t)sent.len);
    shutdown(fds[1], SHUT_WR);
    enum tls_progress progress = tls_stream_handshake(stream);
    cr_assert_eq(progress, TLS_FAILED, "%d", progress);
    expect_text(tls_stream_error(stream), error);
    cr_assert_eq(tls_stream_peer_is_plain(stream), strstr(error, "does not speak") != NULL);
    cr_assert_eq(tls_stream_handshake(stream), TLS_FAILED);
    tls_stream_destroy(stream);
    tls_context_unref(context);
    close(fds[0]);
    close(fds[1]);
}

Test(tls, says_that_a_peer_does_not_speak_tls) {
    static const char *const texts[] = {"*1\r\n$4\r\nPING\r\n", "PING\r\n",
                                        "GET / HTTP/1.1\r\n\r\n", "-ERR unknown command\r\n"};
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        expect_refusal(bytes_of_text(texts[i]), true, "the peer does not speak TLS");
        expect_refusal(bytes_of_text(texts[i]), false, "the peer does not speak TLS");
    }
}

Test(tls, refuses_what_ends_early_and_what_makes_no_sense) {
    static const char hello[] = "\x16\x03\x01\x00\x30\x01\x00\x00\x2c\x03\x03";
    static const char nonsense[] = "\x16\x03\x01\x00\x06\x63\x00\x00\x02\x03\x03";
    expect_refusal(BYTES_LITERAL(""), true, "closed the connection during the handshake");
    expect_refusal(BYTES_LITERAL(""), false, "closed the connection during the handshake");
    expect_refusal(bytes_of(hello, sizeof(hello) - 1), true, "during the handshake");
    expect_refusal(bytes_of(nonsense, sizeof(nonsense) - 1), true, "unexpected message");
}

Test(tls, garbage_amid_a_stream_ends_it) {
    struct pair pair = connected_pair();
    static const char garbage[] = "\x17\x03\x03\x00\x20 this was never encrypted, I fear";
    cr_assert_gt(send(pair.client_fd, garbage, sizeof(garbage), 0), 0);
    expect_read(pair.server, TLS_FAILED);
    expect_text(tls_stream_error(pair.server), "bad record mac");
    pair_close(&pair);
}

/* --- A peer that changes its keys ------------------------------------------------------------- */

/* Only OpenSSL itself can ask for new keys, so the client is made with it here. What it sends waits
 * in memory until `deliver`. */
struct key_changer {
    struct tls_stream *server;
    SSL_CTX *context;
    SSL *client;
    int server_fd;
    int client_fd;
};

static void deliver(const struct key_changer *changer) {
    char *data;
    BIO *outgoing = SSL_get_wbio(changer->client);
    long len = BIO_get_mem_data(outgoing, &data);
    cr_assert_eq(send(changer->client_fd, data, (size_t)len, 0), len);
    BIO_reset(outgoing);
}

static struct key_changer key_changer_connect(void) {
    int fds[2];
    int room = 1 << 20;
    open_sockets(fds, SOCK_NONBLOCK);
    cr_assert_eq(setsockopt(fds[1], SOL_SOCKET, SO_SNDBUF, &room, sizeof(room)), 0);
    struct tls_settings settings = settings_of("server", NULL, TLS_PEER_UNCHECKED);
    struct tls_context *context = server_context(&settings);
    struct key_changer changer = {
        .server = tls_stream_accept(context, fds[0]),
        .context = SSL_CTX_new(TLS_client_method()),
        .server_fd = fds[0],
        .client_fd = fds[1],
    };
    tls_context_unref(context);
    changer.client = SSL_new(changer.context);
    SSL_set_bio(changer.client, BIO_new_socket(fds[1], BIO_NOCLOSE), BIO_new(BIO_s_mem()));
    enum tls_progress progress = TLS_WANTS_READ;
    for (int i = 0; i < 10 && progress != TLS_DONE; i++) {
        SSL_connect(changer.client);
        deliver(&changer);
        progress = tls_stream_handshake(changer.server);
    }
    cr_assert_eq(progress, TLS_DONE, "%s", tls_stream_error(changer.server));
    return changer;
}

static void key_changer_close(struct key_changer *changer) {
    SSL_free(changer->client);
    SSL_CTX_free(changer->context);
    tls_stream_destroy(changer->server);
    close(changer->server_fd);
    close(changer->client_fd);
}

static int count_unread(int fd) {
    int count = 0;
    cr_assert_eq(ioctl(fd, FIONREAD, &count), 0);
    return count;
}

/* Each change costs the server far more than the client, and a thread has other clients, too. */
Test(tls, a_read_ends_although_the_peer_only_changes_keys) {
    struct key_changer changer = key_changer_connect();
    for (int i = 0; i < 4000; i++) {
        cr_assert_eq(SSL_key_update(changer.client, SSL_KEY_UPDATE_NOT_REQUESTED), 1);
        cr_assert_eq(SSL_do_handshake(changer.client), 1);
    }
    SSL_write(changer.client, "PING", 4);
    deliver(&changer);
    int before = count_unread(changer.server_fd);
    expect_read(changer.server, TLS_WANTS_READ);
    cr_assert_gt(count_unread(changer.server_fd), before / 2);
    for (int left = before; left > 17000; left = count_unread(changer.server_fd))
        expect_read(changer.server, TLS_WANTS_READ);
    hear(changer.server, "PING");
    key_changer_close(&changer);
}

/* The answer to a change of keys finds the socket full, and requests behind it are read already. */
Test(tls, a_read_that_has_to_write_is_not_forgotten) {
    struct key_changer changer = key_changer_connect();
    while (send(changer.server_fd, "x", 1, 0) == 1) {
    }
    for (int i = 0; i < 3; i++) {
        cr_assert_eq(SSL_key_update(changer.client, SSL_KEY_UPDATE_REQUESTED), 1);
        SSL_write(changer.client, "PING", 4);
    }
    deliver(&changer);
    char text[64];
    size_t len = 0;
    cr_assert_eq(tls_stream_read(changer.server, text, sizeof(text), &len), TLS_DONE);
    if (len < 12) { /* Some versions of OpenSSL answer only with their next data. */
        cr_assert(tls_stream_has_input(changer.server));
        expect_read(changer.server, TLS_WANTS_WRITE);
    }
    key_changer_close(&changer);
}

/* A client that renegotiates makes the server work for little. Only OpenSSL itself can ask for it,
 * and only up to TLS 1.2. */
Test(tls, does_not_negotiate_twice) {
    int fds[2];
    open_sockets(fds, SOCK_NONBLOCK);
    struct tls_settings settings = settings_of("server", NULL, TLS_PEER_UNCHECKED);
    settings.protocols = "TLSv1.2";
    struct tls_context *context = server_context(&settings);
    struct tls_stream *server = tls_stream_accept(context, fds[0]);
    SSL_CTX *client_side = SSL_CTX_new(TLS_client_method());
    SSL *client = SSL_new(client_side);
    SSL_set_fd(client, fds[1]);
    enum tls_progress progress = TLS_WANTS_READ;
    for (int i = 0; i < 20; i++) {
        SSL_connect(client);
        if (progress != TLS_DONE) progress = tls_stream_handshake(server);
    }
    cr_assert_eq(progress, TLS_DONE, "%s", tls_stream_error(server));
    cr_assert_str_eq(tls_stream_protocol(server), "TLSv1.2");
    cr_assert_eq(SSL_renegotiate(client), 1);
    int result = SSL_do_handshake(client);
    cr_assert_eq(SSL_get_error(client, result), SSL_ERROR_WANT_READ);
    expect_read(server, TLS_WANTS_READ);
    expect_text(tls_stream_take_remark(server), "renegotiation");
    cr_assert_null(tls_stream_take_remark(server));
    result = SSL_do_handshake(client);
    cr_assert_eq(SSL_get_error(client, result), SSL_ERROR_SSL);
    cr_assert_eq(ERR_GET_REASON(ERR_peek_error()), SSL_R_NO_RENEGOTIATION);
    SSL_free(client);
    SSL_CTX_free(client_side);
    tls_stream_destroy(server);
    tls_context_unref(context);
    close(fds[0]);
    close(fds[1]);
}

/* --- Settings --------------------------------------------------------------------------------- */

static void expect_bad_settings(const struct tls_settings *settings, const char *name,
                                const char *reason) {
    char error[1024] = "";
    cr_assert_null(tls_context_create_server(settings, error, sizeof(error)), "%s", name);
    expect_text(error, name);
    expect_text(error, reason);
    cr_assert_eq(ERR_peek_error(), 0);
}

Test(tls, names_the_setting_that_is_wrong) {
    const struct tls_settings good = settings_of("server", "ca", TLS_PEER_REQUIRED);
    struct tls_settings bad = good;
    bad.certificate_file = NULL;
    expect_bad_settings(&bad, "certificate file", "a server needs");
    bad.certificate_file = "/nowhere.crt";
    expect_bad_settings(&bad, "certificate file '/nowhere.crt'", "No such file or directory");
    bad.certificate_file = file("server.key");
    expect_bad_settings(&bad, "certificate file", "nothing of this kind is in it");
    bad = good;
    bad.key_file = file("client.key");
    expect_bad_settings(&bad, "key file", "key values mismatch");
    bad.key_file = file("rsa.key"); // Of another kind than the certificate's.
    expect_bad_settings(&bad, "key file", "key values mismatch");
    bad.key_file = file("locked.key");
    expect_bad_settings(&bad, "key file", "it needs a passphrase");
    for (int i = 0; i < 500; i++) { // Probably one of them decrypts to valid padding.
        char passphrase[32];
        snprintf(passphrase, sizeof(passphrase), "wrong %d", i);
        bad.key_passphrase = passphrase;
        expect_bad_settings(&bad, "key file", "bad decrypt");
    }
    bad = good;
    bad.ca_file = "/nowhere.crt";
    expect_bad_settings(&bad, "CA file '/nowhere.crt'", "No such file or directory");
    bad.ca_file = NULL;
    expect_bad_settings(&bad, "CA file or folder", "needed");
    bad.ca_folder = "/nowhere";
    expect_bad_settings(&bad, "CA folder '/nowhere'", "No such file or directory");
    bad = good;
    bad.protocols = "TLSv1.2 SSLv3";
    expect_bad_settings(&bad, "protocol", "SSLv3");
    bad = good;
    bad.ciphers = "NONSENSE";
    expect_bad_settings(&bad, "ciphers 'NONSENSE'", "no cipher match");
    bad = good;
    bad.cipher_suites = "NONSENSE";
    expect_bad_settings(&bad, "cipher suites 'NONSENSE'", "no cipher match");
    bad = good;
    bad.dh_params_file = file("ca.crt");
    expect_bad_settings(&bad, "DH parameters file", "nothing of this kind is in it");
}

Test(tls, takes_every_setting) {
    struct tls_settings server = settings_of("server", NULL, TLS_PEER_REQUIRED);
    server.key_file = file("locked.key");
    server.key_passphrase = "open sesame";
    server.ca_folder = file("cas");
    server.protocols = "tlsv1.2";
    server.ciphers = "DHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305";
    server.dh_params_file = file("dh.pem");
    server.prefers_server_ciphers = true;
    server.keeps_sessions = true;
    server.session_timeout_s = 60;
    struct tls_settings client = settings_of("client", "ca", TLS_PEER_REQUIRED);
    struct pair pair = pair_with(&server, &client);
    enum tls_progress server_end;
    enum tls_progress client_end;
    shake_hands(&pair, &server_end, &client_end);
    cr_assert_eq(server_end, TLS_DONE, "%s", tls_stream_error(pair.server));
    cr_assert_str_eq(tls_stream_protocol(pair.client), "TLSv1.2");
    cr_assert_str_eq(tls_stream_cipher(pair.client), "ECDHE-ECDSA-CHACHA20-POLY1305");
    pair_close(&pair);
}

Test(tls, tells_when_certificates_expire) {
    struct tls_certificate found;
    struct tls_settings settings = settings_of("expired", "expired", TLS_PEER_REQUIRED);
    struct tls_context *context = server_context(&settings);
    cr_assert(tls_context_certificate(context, &found));
    cr_assert_eq(found.not_before_s, 946684800); // 2000-01-01
    cr_assert_eq(found.not_after_s, 978307200);
    cr_assert_gt(strspn(found.serial, "0123456789ABCDEF"), 30);
    cr_assert_eq(found.serial[strspn(found.serial, "0123456789ABCDEF")], '\0');
    cr_assert(tls_context_ca(context, &found));
    cr_assert_eq(found.not_after_s, 978307200);
    tls_context_unref(context);

    settings = settings_of(NULL, NULL, TLS_PEER_REQUIRED);
    context = client_context(&settings);
    cr_assert_not(tls_context_certificate(context, &found));
    cr_assert_not(tls_context_ca(context, &found));
    tls_context_unref(context);

    settings.ca_folder = file("cas");
    context = client_context(&settings);
    cr_assert(tls_context_ca(context, &found));
    cr_assert_gt(found.not_after_s, 1800000000);
    tls_context_unref(context);
}
