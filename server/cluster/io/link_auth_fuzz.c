/* The handshake of a link, and the trailers of its packets. The input is all that a peer without the
 * secret sends, and none of it may pass.
 */
#include "server/base/check.h"
#include "server/cluster/io/link_auth.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct link_auth *create(bool is_dialler, struct buffer *out) {
    const struct link_secrets secrets = link_secrets_of("the secret", "the previous secret");
    return link_auth_create(&secrets, is_dialler, (uint8_t[LINK_NONCE_BYTES]){is_dialler}, out);
}

static void try_handshake(bool is_dialler, struct bytes input) {
    struct buffer out = {0};
    struct link_auth *auth = create(is_dialler, &out);
    struct bytes in = bytes_of(input.data, input.len / 2);
    enum status status = link_auth_shake(auth, &in, &out);
    in.len += input.len - input.len / 2;
    if (status == STATUS_AGAIN) status = link_auth_shake(auth, &in, &out);
    ASSERT(status != STATUS_OK && !link_auth_is_done(auth));
    link_auth_destroy(auth);
    buffer_deinit(&out);
}

static void try_packet(struct bytes input) {
    struct buffer sent[2] = {{0}, {0}};
    struct link_auth *ends[2] = {create(true, &sent[0]), create(false, &sent[1])};
    for (int i = 0; i < 2; i++) {
        struct bytes in = buffer_view(&sent[1 - i]);
        enum status status = link_auth_shake(ends[i], &in, &sent[i]);
        ASSERT(status == (i == 0 ? STATUS_AGAIN : STATUS_OK));
    }
    bool has_passed = link_auth_check(ends[1], bytes_from(input, LINK_TRAILER_BYTES), input.data);
    ASSERT(!has_passed);
    for (int i = 0; i < 2; i++) {
        link_auth_destroy(ends[i]);
        buffer_deinit(&sent[i]);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    try_handshake(true, bytes_of(data, size));
    try_handshake(false, bytes_of(data, size));
    if (size >= LINK_TRAILER_BYTES) try_packet(bytes_of(data, size));
    return 0;
}
