/* Lines in the server's log about each index that is created or dropped. */
#include <stdio.h>

#include "server/acl/acl.h"
#include "server/base/log.h"
#include "server/cluster/io/node_client.h"
#include "server/index/schema/definitions_commands.h"
#include "server/search/catalog/catalog_internal.h"

struct change_origin change_origin_of_command(const struct command_context *context) {
    static const char *const senders[] = {
        [SESSION_REPLICA] = "a replica",
        [SESSION_INTERNAL] = "this server",
        [SESSION_IMPORTER] = "the standby's source",
        [SESSION_PRIMARY] = "the primary",
        [SESSION_LOADER] = "the append-only file",
    };
    const struct session *session = context->session;
    struct change_origin origin;
    if (session->kind == SESSION_NORMAL)
        snprintf(origin.text, sizeof(origin.text), "%s from client %s, user %.*s",
                 context->command->name, session->peer,
                 BYTES_PRINTED(acl_session_user_name(session)));
    else
        snprintf(origin.text, sizeof(origin.text), "%s from %s", context->command->name,
                 senders[session->kind]);
    return origin;
}

struct change_origin change_origin_of_request(const struct command_context *context,
                                              const struct catalog_request *request) {
    struct change_origin origin;
    snprintf(origin.text, sizeof(origin.text), "%s at node %.40s (%s)",
             request->token != 0 ? context->command->name
                                 : "a comparison of the primaries' definitions",
             request->sender.text,
             node_client_address(context_modules(context)->cluster, &request->sender).text);
    return origin;
}

static void log_index(const struct definition *index, const char *event, const char *origin) {
    char name[128];
    bytes_to_text(index->schema->name, name, sizeof(name));
    for (char *letter = name; *letter != '\0'; letter++)
        if ((uint8_t)*letter < ' ') *letter = '?'; // A name must not break the line.
    log_notice("Search index '%s' of database %u %s: %s", name, index->db, event, origin);
}

void change_log_write(const struct definitions *old, const struct definitions *next,
                      const char *origin) {
    struct definitions replaced = definitions_difference(old, next);
    struct definitions added = definitions_difference(next, old);
    DEFINITIONS_EACH_INDEX (item, &replaced) {
        const struct definition *now = definitions_find(next, item->db, item->schema->name);
        if (!definition_is_live(now))
            log_index(item, tombstone_is_of_flush(now) ? "dropped by a flush" : "dropped", origin);
    }
    DEFINITIONS_EACH_INDEX (item, &added) {
        const struct definition *before = definitions_find(old, item->db, item->schema->name);
        if (!definition_is_live(before))
            log_index(item, "created", origin);
        else if (before->schema->digest != item->schema->digest &&
                 !definition_can_grow_into(before, item))
            log_index(item, "dropped and created anew", origin);
    }
    definitions_deinit(&replaced);
    definitions_deinit(&added);
}
