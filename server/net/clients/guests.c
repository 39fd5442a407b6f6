/* Sessions that other modules own, and that CLIENT LIST shows: the connection to a primary. */
#include "server/net/clients/client_internal.h"

bool network_is_guest(const struct network *network, const struct session *session) {
    for (size_t i = 0; i < sizeof(network->guests) / sizeof(network->guests[0]); i++) {
        if (network->guests[i] == session) return true;
    }
    return false;
}

struct session *network_find_guest(const struct network *network, uint64_t id) {
    for (size_t i = 0; i < sizeof(network->guests) / sizeof(network->guests[0]); i++) {
        if (network->guests[i] != NULL && network->guests[i]->id == id) return network->guests[i];
    }
    return NULL;
}

void network_register_session(struct network *network, struct session *session) {
    for (size_t i = 0; i < sizeof(network->guests) / sizeof(network->guests[0]); i++) {
        if (network->guests[i] != NULL) continue;
        network->guests[i] = session;
        session->id = ++network->last_id;
        return;
    }
}

void network_unregister_session(struct network *network, struct session *session) {
    for (size_t i = 0; i < sizeof(network->guests) / sizeof(network->guests[0]); i++) {
        if (network->guests[i] == session) network->guests[i] = NULL;
    }
}
