/* Reads and writes a socket for OpenSSL.
 *
 * OpenSSL's own socket BIO raises SIGPIPE where the peer has gone, and waits on a blocking socket
 * for records of which only a part is there.
 */
#include <errno.h>
#include <string.h>
#include <sys/socket.h>

#include "server/tls/tls_internal.h"

static bool may_succeed_later(int error) {
    return error == EAGAIN || error == EWOULDBLOCK || error == EINTR;
}

static int socket_read(BIO *bio, char *out, int cap) {
    struct tls_socket *socket = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (socket->skips_next_read) {
        socket->skips_next_read = false;
        BIO_set_retry_read(bio);
        return -1;
    }
    ssize_t len = socket->carrier != NULL
                      ? socket->carrier->receive(socket->carrier_arg, out, (size_t)cap)
                      : recv(socket->fd, out, (size_t)cap, socket->may_not_wait ? MSG_DONTWAIT : 0);
    if (len == 0) socket->has_ended = true;
    if (len >= 0) return (int)len;
    if (may_succeed_later(errno))
        BIO_set_retry_read(bio);
    else
        socket->error = errno;
    return -1;
}

/* How many bytes the socket took; -1: it failed, which `error` tells if it was for good. */
static ssize_t send_some(struct tls_socket *socket, const void *data, size_t len) {
    int flags = MSG_NOSIGNAL | (socket->may_not_wait ? MSG_DONTWAIT : 0);
    ssize_t sent = socket->carrier != NULL ? socket->carrier->send(socket->carrier_arg, data, len)
                                           : send(socket->fd, data, len, flags);
    if (sent < 0 && !may_succeed_later(errno)) socket->error = errno;
    return sent;
}

bool tls_socket_flush(struct tls_socket *socket) {
    if (LIKELY(socket->kept.len == 0)) return true;
    ssize_t sent = send_some(socket, socket->kept.data, socket->kept.len);
    if (sent > 0) buffer_consume(&socket->kept, (size_t)sent);
    if (socket->kept.len > 0) return false;
    buffer_deinit(&socket->kept);
    return true;
}

static void send_or_keep(struct tls_socket *socket, struct bytes bytes) {
    ssize_t sent = tls_socket_flush(socket) ? send_some(socket, bytes.data, bytes.len) : -1;
    struct bytes rest = bytes_from(bytes, sent < 0 ? 0 : (size_t)sent);
    if (LIKELY(rest.len == 0) || socket->error != 0) return;
    buffer_set_cap(&socket->kept, socket->kept.len + rest.len);
    buffer_append_bytes(&socket->kept, rest);
}

void tls_socket_send_batch(struct tls_socket *socket) {
    struct tls_batch *batch = socket->batch;
    if (batch->len > 0) send_or_keep(socket, bytes_of(batch->data, batch->len));
    batch->len = 0;
}

static void take_record(struct tls_socket *socket, struct bytes record) {
    struct tls_batch *batch = socket->batch;
    if (batch != NULL && record.len <= sizeof(batch->data) - batch->len) {
        memcpy(batch->data + batch->len, record.data, record.len);
        batch->len += record.len;
        return;
    }
    if (batch != NULL) tls_socket_send_batch(socket);
    send_or_keep(socket, record);
}

static int socket_write(BIO *bio, const char *data, int len) {
    struct tls_socket *socket = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    // After a failed write OpenSSL 3.5 reads no more, but an alert may be waiting that says why. So
    // the writer of data finds the failure in `error` alone.
    if (socket->keeps_rests) {
        take_record(socket, bytes_of(data, (size_t)len));
        return len;
    }
    ssize_t sent = tls_socket_flush(socket) ? send_some(socket, data, (size_t)len) : -1;
    if (sent > 0) return (int)sent;
    if (socket->error == 0) BIO_set_retry_write(bio);
    return -1;
}

static long socket_control(BIO *bio, int command, long number, void *pointer) {
    (void)bio, (void)number, (void)pointer;
    return command == BIO_CTRL_FLUSH; /* Nothing is kept back. */
}

BIO_METHOD *tls_socket_method_create(void) {
    BIO_METHOD *method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "socket without signals");
    if (method == NULL) return NULL;
    BIO_meth_set_read(method, socket_read);
    BIO_meth_set_write(method, socket_write);
    BIO_meth_set_ctrl(method, socket_control);
    return method;
}

BIO *tls_socket_bio_create(BIO_METHOD *method, struct tls_socket *socket) {
    BIO *bio = BIO_new(method);
    if (bio == NULL) return NULL;
    BIO_set_data(bio, socket);
    BIO_set_init(bio, 1);
    return bio;
}
