#include "server/cluster/routing/standby_redirect.h"

#include <string.h>

#include "server/cluster/node.h"
#include "server/cluster/routing/external.h"
#include "server/keyspace/positions.h"

/* No client is redirected during a switchover, since that may still be cancelled. */
static bool find_address(const struct cluster *cluster, struct external_address *out) {
    uint64_t epoch = databases_standby_epoch(cluster->made_of.databases);
    return standby_epoch_of(epoch).role == STANDBY_FOLLOWS &&
           external_parse(cluster->options->standby_redirect, out);
}

static bool is_write_of_client(const struct session *session, uint64_t flags) {
    return (flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE)) != 0 &&
           (flags & (COMMAND_ADMIN | COMMAND_ASKING)) == 0 && session->kind == SESSION_NORMAL &&
           !session->is_import_source;
}

bool standby_redirects(const struct cluster *cluster, const struct session *session,
                       uint64_t flags) {
    struct external_address address;
    return cluster->standby.guards_slots && is_write_of_client(session, flags) &&
           find_address(cluster, &address);
}

bool standby_redirect_command(const struct cluster *cluster, struct command_context *context,
                              uint64_t flags, uint16_t slot) {
    struct external_address address;
    if (!is_write_of_client(context->session, flags) ||
        context->session->forwarding == FORWARDING_STREAM ||
        strcmp(context->command->name, "migrate") == 0 || !find_address(cluster, &address))
        return false;
    reply_error_format(context->reply, "MOVED %u %s:%u", slot, address.host, address.port);
    return true;
}

/* Most clients ask for the slots after a MOVED. The standby's own slots would bring them back. */
bool standby_redirect_slots(const struct cluster *cluster, struct reply_writer *reply) {
    struct external_address address;
    char unknown_id[NODE_ID_LENGTH];
    if (!find_address(cluster, &address)) return false;
    memset(unknown_id, '0', sizeof(unknown_id));
    reply_array(reply, 1);
    reply_array(reply, 3);
    reply_integer(reply, 0);
    reply_integer(reply, SLOT_COUNT - 1);
    reply_array(reply, 4);
    reply_bulk_text(reply, address.host);
    reply_integer(reply, address.port);
    reply_bulk(reply, bytes_of(unknown_id, sizeof(unknown_id)));
    reply_map(reply, 0);
    return true;
}
