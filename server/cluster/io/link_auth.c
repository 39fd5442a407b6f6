#include "server/cluster/io/link_auth.h"

#include <string.h>

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "server/base/check.h"
#include "server/base/mem.h"

#define MAGIC "DUNLAUT1"
enum { MAGIC_BYTES = sizeof(MAGIC) - 1, TAG_BYTES = LINK_TRAILER_BYTES - 1, LANES = 2 };
enum side { DIALLER, ACCEPTOR };
enum purpose { FOR_PROOF, FOR_PACKETS };
enum stage { AWAITS_NONCE, AWAITS_PROOF, DONE };

struct direction {
    EVP_CIPHER_CTX *cipher;
    uint64_t counts[LANES];
};

struct link_auth {
    enum side side;
    enum stage stage;
    struct link_secrets secrets; /* After the handshake, only the one that it has used. */
    uint8_t nonces[2][LINK_NONCE_BYTES];
    struct direction sent, received;
};

static void hmac(struct bytes key, struct bytes text, uint8_t out[LINK_KEY_BYTES]) {
    bool is_done =
        HMAC(EVP_sha256(), key.data, (int)key.len, text.data, text.len, out, NULL) != NULL;
    ASSERT(is_done);
}

const char *link_auth_missing_algorithm(void) {
    uint8_t key[LINK_KEY_BYTES] = {0};
    uint8_t digest[LINK_KEY_BYTES];
    bool has_hmac = HMAC(EVP_sha256(), key, sizeof(key), key, sizeof(key), digest, NULL) != NULL;
    EVP_CIPHER *cipher = EVP_CIPHER_fetch(NULL, "AES-256-GCM", NULL);
    bool has_cipher = cipher != NULL;
    EVP_CIPHER_free(cipher);
    ERR_clear_error();
    return !has_hmac ? "HMAC-SHA-256" : !has_cipher ? "AES-256-GCM" : NULL;
}

struct link_secrets link_secrets_of(const char *secret, const char *previous) {
    const char *const texts[] = {secret, previous};
    struct link_secrets secrets = {0};
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
        if (texts[i][0] == '\0') continue;
        hmac(BYTES_LITERAL("Dunlin cluster-secret"), bytes_of_text(texts[i]),
             secrets.keys[secrets.count++]);
    }
    return secrets;
}

static enum side peer_of(const struct link_auth *auth) {
    return auth->side == DIALLER ? ACCEPTOR : DIALLER;
}

static void derive(const struct link_auth *auth, uint32_t secret, enum side side,
                   enum purpose purpose, uint8_t out[LINK_KEY_BYTES]) {
    uint8_t text[2 + sizeof(auth->nonces)] = {(uint8_t)side, (uint8_t)purpose};
    memcpy(text + 2, auth->nonces, sizeof(auth->nonces));
    hmac(bytes_of(auth->secrets.keys[secret], LINK_KEY_BYTES), bytes_of(text, sizeof(text)), out);
}

struct link_auth *link_auth_create(const struct link_secrets *secrets, bool is_dialler,
                                   const uint8_t nonce[LINK_NONCE_BYTES], struct buffer *out) {
    ASSERT(secrets->count > 0);
    struct link_auth *auth = mem_alloc_zero(sizeof(*auth));
    auth->side = is_dialler ? DIALLER : ACCEPTOR;
    auth->secrets = *secrets;
    memcpy(auth->nonces[auth->side], nonce, LINK_NONCE_BYTES);
    buffer_append_text(out, MAGIC);
    buffer_append(out, nonce, LINK_NONCE_BYTES);
    return auth;
}

void link_auth_destroy(struct link_auth *auth) {
    if (auth == NULL) return;
    EVP_CIPHER_CTX_free(auth->sent.cipher);
    EVP_CIPHER_CTX_free(auth->received.cipher);
    OPENSSL_cleanse(auth, sizeof(*auth));
    mem_free(auth);
}

/* -- the handshake -- */

static void append_proof(const struct link_auth *auth, uint32_t secret, struct buffer *out) {
    uint8_t proof[LINK_KEY_BYTES];
    derive(auth, secret, auth->side, FOR_PROOF, proof);
    buffer_append(out, proof, sizeof(proof));
}

static enum status take_nonce(struct link_auth *auth, struct bytes *in, struct buffer *out) {
    if (in->len >= MAGIC_BYTES && !bytes_start_with(*in, MAGIC)) return STATUS_BAD_FORMAT;
    if (in->len < MAGIC_BYTES + LINK_NONCE_BYTES) return STATUS_AGAIN;
    memcpy(auth->nonces[peer_of(auth)], in->data + MAGIC_BYTES, LINK_NONCE_BYTES);
    *in = bytes_from(*in, MAGIC_BYTES + LINK_NONCE_BYTES);
    if (auth->side == DIALLER) {
        append_proof(auth, 0, out);
        append_proof(auth, auth->secrets.count - 1, out);
    }
    auth->stage = AWAITS_PROOF;
    return STATUS_OK;
}

static EVP_CIPHER_CTX *cipher_of(const struct link_auth *auth, enum side sender) {
    uint8_t key[LINK_KEY_BYTES];
    derive(auth, 0, sender, FOR_PACKETS, key);
    EVP_CIPHER_CTX *cipher = EVP_CIPHER_CTX_new();
    bool is_done =
        cipher != NULL && EVP_EncryptInit_ex(cipher, EVP_aes_256_gcm(), NULL, key, NULL) == 1;
    ASSERT(is_done);
    OPENSSL_cleanse(key, sizeof(key));
    return cipher;
}

static bool has_proof(const struct link_auth *auth, uint32_t secret, struct bytes proofs) {
    uint8_t expected[LINK_KEY_BYTES];
    derive(auth, secret, peer_of(auth), FOR_PROOF, expected);
    bool is_found = false;
    for (size_t at = 0; at < proofs.len; at += LINK_KEY_BYTES)
        is_found |= CRYPTO_memcmp(expected, proofs.data + at, LINK_KEY_BYTES) == 0;
    return is_found;
}

static enum status take_proof(struct link_auth *auth, struct bytes *in, struct buffer *out) {
    size_t len = auth->side == ACCEPTOR ? 2 * LINK_KEY_BYTES : LINK_KEY_BYTES;
    if (in->len < len) return STATUS_AGAIN;
    uint32_t secret = 0;
    while (secret < auth->secrets.count && !has_proof(auth, secret, bytes_of(in->data, len)))
        secret++;
    if (secret == auth->secrets.count) return STATUS_BAD_CHECKSUM;
    *in = bytes_from(*in, len);
    memmove(auth->secrets.keys[0], auth->secrets.keys[secret], LINK_KEY_BYTES);
    auth->secrets.count = 1;
    if (auth->side == ACCEPTOR) append_proof(auth, 0, out);
    auth->sent.cipher = cipher_of(auth, auth->side);
    auth->received.cipher = cipher_of(auth, peer_of(auth));
    auth->stage = DONE;
    return STATUS_OK;
}

enum status link_auth_shake(struct link_auth *auth, struct bytes *in, struct buffer *out) {
    enum status status = auth->stage == AWAITS_NONCE ? take_nonce(auth, in, out) : STATUS_OK;
    return auth->stage == AWAITS_PROOF ? take_proof(auth, in, out) : status;
}

bool link_auth_is_done(const struct link_auth *auth) {
    return auth->stage == DONE;
}

bool link_auth_is_valid(const struct link_auth *auth, const struct link_secrets *secrets) {
    for (uint32_t i = 0; i < auth->secrets.count; i++) {
        bool is_kept = false;
        for (uint32_t k = 0; k < secrets->count; k++)
            is_kept |= memcmp(auth->secrets.keys[i], secrets->keys[k], LINK_KEY_BYTES) == 0;
        if (!is_kept) return false;
    }
    return true;
}

/* -- packets -- */

/* A key has one sender, who never uses a lane's number twice. GMAC depends on that. */
static void next_tag(struct direction *direction, uint8_t lane, struct bytes packet,
                     uint8_t tag[TAG_BYTES]) {
    uint8_t iv[12] = {lane};
    uint64_t number = direction->counts[lane]++;
    for (size_t i = 0; i < sizeof(number); i++)
        iv[4 + i] = (uint8_t)(number >> 8 * i);
    int len = 0;
    EVP_CIPHER_CTX *cipher = direction->cipher;
    bool is_done = EVP_EncryptInit_ex(cipher, NULL, NULL, NULL, iv) == 1 &&
                   EVP_EncryptUpdate(cipher, NULL, &len, packet.data, (int)packet.len) == 1 &&
                   EVP_EncryptFinal_ex(cipher, tag, &len) == 1 &&
                   EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_GCM_GET_TAG, TAG_BYTES, tag) == 1;
    ASSERT(is_done);
}

void link_auth_sign(struct link_auth *auth, struct bytes packet, bool is_message,
                    uint8_t trailer[LINK_TRAILER_BYTES]) {
    trailer[0] = is_message;
    next_tag(&auth->sent, trailer[0], packet, trailer + 1);
}

bool link_auth_check(struct link_auth *auth, struct bytes packet,
                     const uint8_t trailer[LINK_TRAILER_BYTES]) {
    uint8_t expected[TAG_BYTES];
    if (trailer[0] >= LANES) return false;
    next_tag(&auth->received, trailer[0], packet, expected);
    return CRYPTO_memcmp(expected, trailer + 1, TAG_BYTES) == 0;
}
