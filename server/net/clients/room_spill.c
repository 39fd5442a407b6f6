/* A request or transaction that outgrows the bound of clients before its size is known goes to a file
 * (adr/0147). So no key is evicted for one that turns out not to fit. */
#include <stdlib.h>

#include "server/base/spill_file.h"
#include "server/command/entry.h"
#include "server/dispatch/session/transaction.h"
#include "server/net/clients/client_internal.h"

static struct spill_file *create_file(struct network *network) {
    uint64_t max_bytes = network->types->memory.max_bytes;
    uint64_t limit = network->options->query_buffer_limit;
    return spill_file_create(limit < max_bytes ? limit : max_bytes, &network->room.spill_count,
                             network->descriptors.client_ceiling);
}

void room_spill_transaction(struct client *client) {
    struct session *session = &client->session;
    if (transaction_file(session) == NULL)
        transaction_take_file(session, create_file(client->worker->network));
    transaction_spill(session);
}

bool room_spill_request(struct client *client) {
    // The list of arguments will be in memory in any case.
    size_t list_bytes =
        strtoul((const char *)client->in.data + 1, NULL, 10) * 2 * sizeof(struct bytes);
    // An error would have to wait for the replies of forwarded commands.
    if (client->session.awaits_owners || ledger_headroom(0) < list_bytes) return false;
    client->room.spill = create_file(client->worker->network);
    return client->room.spill != NULL;
}

void room_spill_input(struct client *client, struct bytes input) {
    struct spill_file *file = client->room.spill;
    if (file == NULL || spill_file_append(file, input)) return;
    if (spill_file_view(file).len + input.len >
        client->worker->network->options->query_buffer_limit)
        client_close_over_query_limit(client);
    room_end_spill(client);
}

void room_load_spilled(const struct client *client, const struct command_request *request) {
    const struct session *session = &client->session;
    const struct spill_file *file = client->room.spill;
    if (session->transaction != NULL && request->entry != NULL &&
        command_is_exec(request->entry->row) && !transaction_view(session).is_failed)
        file = transaction_file(session);
    if (file != NULL) spill_file_load(file, ledger_headroom(0));
}

void room_end_spill(struct client *client) {
    spill_file_destroy(client->room.spill);
    client->room.spill = NULL;
}
