/* The filters of CLIENT LIST and CLIENT KILL.
 *
 * Each filter is a word with a value: NAME worker, DB 3, ID 5 6 7. A connection must match all of
 * them, and none of those that start with NOT-. If a word occurs twice, the last value counts,
 * except that the lists of ID, and those of NOT-ID, add up.
 */
#pragma once

#include "server/dispatch/modules.h"

enum client_quality {
    CLIENT_ID,
    CLIENT_TYPE,
    CLIENT_USER,
    CLIENT_ADDR,
    CLIENT_LADDR,
    CLIENT_IP,
    CLIENT_NAME,
    CLIENT_LIB_NAME,
    CLIENT_LIB_VER,
    CLIENT_FLAGS,
    CLIENT_CAPA,
    CLIENT_DB,
    CLIENT_QUALITIES,
};

/* The words, for the command rows. */
extern const struct argument client_filter_arguments[];

struct client_condition {
    struct bytes value;
    int64_t number; /* For DB and TYPE. */
    /* For ID, in ascending order: there may be many of them, and many connections. */
    uint64_t *ids;
    uint32_t id_count;
};

struct client_filter {
    struct client_condition wanted[CLIENT_QUALITIES];
    struct client_condition unwanted[CLIENT_QUALITIES];
    unsigned wanted_bits; /* Which of the conditions are given. */
    unsigned unwanted_bits;
    int64_t min_age_s;
    int64_t min_idle_s;
    struct session *asker;
    const struct session *spared; /* SKIPME; NULL: none. */
};

/* Reads the filters from argv[argument] on; `out` already has its defaults. False after an error
 * was answered. Borrows the arguments. */
bool client_filter_parse(struct command_context *context, uint32_t argument,
                         struct client_filter *out);
void client_filter_deinit(struct client_filter *filter); /* Must be called in both cases. */

/* A command of the forwarding port runs on every node. It reaches the clients of that port everywhere,
 * and other connections, whose ids are not unique, on its client's node only. */
bool client_filter_reaches(struct session *asker, const struct session *session);

/* Calls `visit` for each connection that matches. Everything is parked. */
void client_filter_each(const struct client_filter *filter, struct network *network,
                        void (*visit)(void *arg, struct session *session), void *arg);
