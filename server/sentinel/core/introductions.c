/* How sentinels get to trust each other, although any client may publish a hello message (adr/0192).
 *
 * A sentinel believes a hello message that arrives from a connection whose user may ask for votes, or
 * that is signed with one of its passwords. It answers any other by introducing itself: it sends its
 * own hello message to the announced address, without a password. A real sentinel there then connects
 * and introduces itself in turn.
 */
#include "server/sentinel/core/sentinel_internal.h"

#define UNVERIFIED_MAX 32u    /* Of a shard. The one that was heard longest ago gives way. */
#define UNVERIFIED_PERIODS 5u /* After so many publish periods of silence one is forgotten. */

/* ---- Signatures ---- */

/* Sentinels that log in at each other with different passwords usually share auth-pass. */
static struct hello_keys keys_of(const struct shard *shard) {
    return (struct hello_keys){{password_for_peers(shard->sentinel), shard->options.auth_password}};
}

bool sign_hello(const struct shard *shard, struct buffer *payload) {
    // A sentinel without a password for its peers can introduce itself, so it needs no signature.
    return password_for_peers(shard->sentinel) != NULL && hello_sign(payload, keys_of(shard));
}

bool is_signed(const struct shard *shard, const struct hello *hello) {
    return hello_is_signed(hello, keys_of(shard));
}

/* ---- Unverified senders ---- */

static void forget_oldest(struct instances *list) {
    size_t oldest = 0;
    for (size_t i = 1; i < list->count; i++)
        if (list->items[i]->peer.hello_ms < list->items[oldest]->peer.hello_ms) oldest = i;
    instance_forget(list->items[oldest]);
}

static bool has_peer_at(const struct shard *shard, struct bytes id, const struct address *address) {
    const struct instance *peer = peer_find(shard, id);
    return peer != NULL && address_equal(&peer->address, address);
}

void introduce_to_sender(struct shard *shard, const struct hello *hello) {
    struct sentinel *s = shard->sentinel;
    struct address address;
    if (!address_parse(hello->host, hello->port, s->resolves_names, &address) ||
        has_peer_at(shard, hello->id, &address))
        return;
    for (size_t i = 0; i < shard->unverified.count; i++) {
        struct instance *sender = shard->unverified.items[i];
        if (!address_equal(&sender->address, &address)) continue;
        sender->peer.hello_ms = s->now_ms;
        return;
    }
    if (shard->unverified.count == UNVERIFIED_MAX) forget_oldest(&shard->unverified);
    unverified_add(shard, &address, hello->id);
}

void end_introductions(struct shard *shard) {
    const struct sentinel *s = shard->sentinel;
    for (size_t i = shard->unverified.count; i-- > 0;) {
        struct instance *sender = shard->unverified.items[i];
        if (age_ms(s, sender->peer.hello_ms) > UNVERIFIED_PERIODS * s->periods_ms[PERIOD_PUBLISH] ||
            has_peer_at(shard, bytes_of_text(sender->run_id), &sender->address))
            instance_forget(sender);
    }
}
