/* Authenticates a link of the bus, and each packet on it, with `cluster-secret`. No IO.
 *
 *   both sides   "DUNLAUT1", nonce (32)
 *   dialler      a proof for each of two secrets (2 * 32)
 *   acceptor     a proof for the secret that both have (32)
 *   then         packet, lane (1), tag (16)
 *
 * Proofs and keys are HMAC-SHA-256 of a label and both nonces. So they hold for one connection and
 * one direction, and can be neither replayed nor reflected. The acceptor proves last, so an
 * unauthenticated peer gets nothing against which to test guesses.
 *
 * A tag is AES-256-GMAC of the packet, its lane and its number in that lane. There are two lanes
 * because other packets overtake published messages. Packets are not encrypted.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/base/status.h"

enum { LINK_SECRET_MIN = 16, LINK_KEY_BYTES = 32, LINK_NONCE_BYTES = 32, LINK_TRAILER_BYTES = 17 };

/* All zero: none. */
struct link_secrets {
    uint32_t count;
    uint8_t keys[2][LINK_KEY_BYTES];
};

/* The name of an algorithm that OpenSSL's configuration does not offer, or NULL. There must be no
 * secret while one is missing. */
const char *link_auth_missing_algorithm(void);

/* An empty text is no secret. */
struct link_secrets link_secrets_of(const char *secret, const char *previous);

struct link_auth;

/* Begins a handshake, and appends its first bytes to `out`. There is at least one secret. The nonce
 * is random. Never NULL. */
struct link_auth *link_auth_create(const struct link_secrets *secrets, bool is_dialler,
                                   const uint8_t nonce[LINK_NONCE_BYTES], struct buffer *out);
void link_auth_destroy(struct link_auth *auth); /* NULL is fine. */

/* Takes the handshake's bytes from the front of `in`, and appends what is to be sent to `out`.
 *
 * STATUS_OK: the peer has a secret of ours. STATUS_AGAIN: more bytes are needed. STATUS_BAD_FORMAT:
 * the peer uses no secret. STATUS_BAD_CHECKSUM: it uses another one. */
MUST_USE enum status link_auth_shake(struct link_auth *auth, struct bytes *in, struct buffer *out);
bool link_auth_is_done(const struct link_auth *auth);

/* False when the link relies, or may come to rely, on a secret that is not among these. */
bool link_auth_is_valid(const struct link_auth *auth, const struct link_secrets *secrets);

/* After the handshake. The packets of a lane are checked in the order in which they were signed. */
void link_auth_sign(struct link_auth *auth, struct bytes packet, bool is_message,
                    uint8_t trailer[LINK_TRAILER_BYTES]);
MUST_USE bool link_auth_check(struct link_auth *auth, struct bytes packet,
                              const uint8_t trailer[LINK_TRAILER_BYTES]);
