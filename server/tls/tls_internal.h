/* What the files of this folder share. */
#pragma once

#include <stdatomic.h>

#include <openssl/ssl.h>

#include "server/base/buffer.h"
#include "server/tls/tls.h"

struct tls_context {
    atomic_uint refs;
    SSL_CTX *ssl;
    BIO_METHOD *socket_method; /* How streams read and write their socket: socket_bio.c */
    char *peer_names;          /* As in struct tls_settings; NULL: any name is accepted. */
    bool checks_peers;
    bool wants_ktls;
    bool has_ca;
    struct tls_certificate ca; /* The one that expires first. */
};

/* Records that are sent together. The kernel takes longer for a send than OpenSSL for a record. */
enum { TLS_BATCH_RECORDS = 3, TLS_RECORD_OVERHEAD = 128 };
struct tls_batch {
    size_t len;
    uint8_t data[TLS_BATCH_RECORDS * (TLS_RECORD_MAX + TLS_RECORD_OVERHEAD)];
};

/* The socket as OpenSSL's records see it. */
struct tls_socket {
    int fd;
    const struct tls_carrier *carrier; /* NULL: recv and send. */
    void *carrier_arg;
    bool may_not_wait;    /* Even if the socket is a blocking one. */
    bool has_ended;       /* The peer sends no more. */
    bool skips_next_read; /* The next read finds nothing, and clears this. */
    int error;            /* errno of the last call that failed for good, or 0. */

    /* The rest of a record that the socket did not take. OpenSSL would want the record's text
     * again, whole; a server's output is cut anew each time. */
    struct buffer kept;
    bool keeps_rests;        /* Otherwise OpenSSL is told to try again. */
    struct tls_batch *batch; /* Collects the records; NULL: each is sent at once. */
};

/* Empties the batch. Keeps the part that the socket does not take. */
void tls_socket_send_batch(struct tls_socket *socket);

/* Sends what was kept. True when nothing is left. */
bool tls_socket_flush(struct tls_socket *socket);

BIO_METHOD *tls_socket_method_create(void); /* Release with BIO_meth_free. */
BIO *tls_socket_bio_create(BIO_METHOD *method, struct tls_socket *socket);

/* Looks up validity and serial number of `certificate`. */
void tls_certificate_read(X509 *certificate, struct tls_certificate *out);

/* False: there is none, or it does not fit into `cap` bytes. */
bool tls_certificate_common_name(const X509 *certificate, char *out, size_t cap);
bool tls_certificate_uri(const X509 *certificate, unsigned index, char *out, size_t cap);

/* Whether the certificate is for one of `names`: see `peer_names` in struct tls_settings. */
bool tls_certificate_has_name(X509 *certificate, const char *names);

/* The reason of an entry of OpenSSL's error queue, for people. Never NULL. */
const char *tls_reason(unsigned long error);

/* "example.com." is the absolute form of a DNS name. Certificates and SNI have it without the last dot. */
static inline struct bytes tls_name_without_root(struct bytes name) {
    if (name.len > 1 && name.data[name.len - 1] == '.') name.len--;
    return name;
}
