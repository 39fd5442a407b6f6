#include <criterion/criterion.h>

#include "server/cluster/io/link_auth.h"

#define OLD "the old secret of the cluster"
#define NEW "the new secret of the cluster"

struct end {
    struct link_auth *auth;
    struct buffer sent;
    size_t taken; /* Of the peer's bytes. */
    enum status status;
};

static struct end end_of(const char *secret, const char *previous, bool is_dialler, uint8_t nonce) {
    const struct link_secrets secrets = link_secrets_of(secret, previous);
    struct end end = {.status = STATUS_AGAIN};
    end.auth =
        link_auth_create(&secrets, is_dialler, (uint8_t[LINK_NONCE_BYTES]){nonce}, &end.sent);
    return end;
}

static void end_deinit(struct end *end) {
    link_auth_destroy(end->auth);
    buffer_deinit(&end->sent);
}

/* One byte after the other. */
static void receive(struct end *end, struct bytes bytes) {
    for (size_t len = end->taken; len <= bytes.len && end->status == STATUS_AGAIN; len++) {
        struct bytes in = bytes_from(bytes_of(bytes.data, len), end->taken);
        end->status = link_auth_shake(end->auth, &in, &end->sent);
        end->taken = len - in.len;
    }
}

static bool shake(struct end *dialler, struct end *acceptor) {
    for (int i = 0; i < 2; i++) {
        receive(dialler, buffer_view(&acceptor->sent));
        receive(acceptor, buffer_view(&dialler->sent));
    }
    return dialler->status == STATUS_OK && acceptor->status == STATUS_OK;
}

Test(link_auth, one_common_secret_is_enough) {
    static const struct {
        const char *dialler[2], *acceptor[2];
        bool is_linked;
    } cases[] = {
        {{OLD, ""}, {OLD, ""}, true},  {{NEW, OLD}, {OLD, ""}, true},
        {{OLD, ""}, {NEW, OLD}, true}, {{NEW, OLD}, {OLD, NEW}, true},
        {{NEW, ""}, {OLD, ""}, false}, {{NEW, "a third"}, {OLD, "a fourth"}, false},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct end dialler = end_of(cases[i].dialler[0], cases[i].dialler[1], true, 1);
        struct end acceptor = end_of(cases[i].acceptor[0], cases[i].acceptor[1], false, 2);
        size_t greeting_len = acceptor.sent.len;
        cr_assert_eq(shake(&dialler, &acceptor), cases[i].is_linked, "case %zu", i);
        cr_assert_eq(acceptor.sent.len > greeting_len, cases[i].is_linked);
        end_deinit(&dialler);
        end_deinit(&acceptor);
    }
}

Test(link_auth, a_link_ends_with_the_secret_that_it_uses) {
    struct end dialler = end_of(NEW, OLD, true, 1);
    struct end acceptor = end_of(OLD, "", false, 2);
    const struct link_secrets only_old = link_secrets_of(OLD, "");
    const struct link_secrets only_new = link_secrets_of(NEW, "");
    cr_assert_not(link_auth_is_valid(dialler.auth, &only_new));
    cr_assert(shake(&dialler, &acceptor));
    cr_assert(link_auth_is_valid(dialler.auth, &only_old));
    cr_assert_not(link_auth_is_valid(dialler.auth, &only_new));
    end_deinit(&dialler);
    end_deinit(&acceptor);
}

Test(link_auth, a_handshake_holds_for_one_connection_and_one_direction) {
    struct end dialler = end_of(OLD, "", true, 1);
    struct end acceptor = end_of(OLD, "", false, 2);
    cr_assert(shake(&dialler, &acceptor));
    struct end later[] = {end_of(OLD, "", false, 3), end_of(OLD, "", true, 3),
                          end_of(OLD, "", true, 1)};
    receive(&later[0], buffer_view(&dialler.sent));
    receive(&later[1], buffer_view(&acceptor.sent));
    for (int i = 0; i < 2; i++) { // Its own bytes come back.
        struct buffer echo = {0};
        buffer_append_bytes(&echo, buffer_view(&later[2].sent));
        receive(&later[2], buffer_view(&echo));
        buffer_deinit(&echo);
    }
    for (size_t i = 0; i < ARRAY_COUNT(later); i++) {
        cr_assert_eq(later[i].status, STATUS_BAD_CHECKSUM, "case %zu", i);
        end_deinit(&later[i]);
    }
    end_deinit(&dialler);
    end_deinit(&acceptor);
}

Test(link_auth, a_packet_counts_once_unchanged_and_in_the_order_of_its_lane) {
    enum { CHANGED, REPEATED, SKIPPED, REFLECTED, OTHER_LANE, NO_LANE, CASE_COUNT };
    const struct bytes packet = BYTES_LITERAL("a packet");
    for (int fault = 0; fault < CASE_COUNT; fault++) {
        struct end dialler = end_of(OLD, "", true, 1);
        struct end acceptor = end_of(OLD, "", false, 2);
        cr_assert(shake(&dialler, &acceptor));
        uint8_t message[LINK_TRAILER_BYTES];
        uint8_t others[3][LINK_TRAILER_BYTES];
        link_auth_sign(dialler.auth, packet, true, message);
        for (int i = 0; i < 3; i++)
            link_auth_sign(dialler.auth, packet, false, others[i]);
        cr_assert(link_auth_check(acceptor.auth, packet, others[0]));
        cr_assert(link_auth_check(acceptor.auth, packet, message));
        int number = fault == REPEATED || fault == REFLECTED ? 0 : fault == SKIPPED ? 2 : 1;
        others[number][0] = fault == OTHER_LANE ? 1 : fault == NO_LANE ? 2 : 0;
        cr_assert_not(link_auth_check(fault == REFLECTED ? dialler.auth : acceptor.auth,
                                      fault == CHANGED ? BYTES_LITERAL("a pocket") : packet,
                                      others[number]),
                      "fault %d", fault);
        end_deinit(&dialler);
        end_deinit(&acceptor);
    }
}
