/* The connection to the primary: the handshake, and applying the stream.
 *
 * Everything here runs on worker 0's loop. A change of role, which any worker may cause while all
 * are parked, only sets the target and increments its generation. When worker 0 runs again it
 * updates the connection, and input from a connection of an older generation is dropped.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "server/aof/aof.h"
#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/dispatch/session/transaction.h"
#include "server/replication/replication_internal.h"
#include "server/snapshot/module_data.h"

enum {
    GREETING_MAX = 128 << 10, /* Limit for an answer in the handshake: INFO lists all replicas. */
    RETRY_MS = 1000,
    RETRY_MIN_MS = 10,
    QUICK_RETRIES_MS = 200, /* After a change of the target. */
    /* Limit for applied commands that are not yet in the append-only file because the disk accepts
     * no writes. */
    UNLOGGED_MAX = 64 << 20,
};

static size_t on_received(void *arg, struct link *link, struct bytes bytes);
static void on_closed(void *arg, struct link *link, int reason);

static const struct link_events stream_events = {.received = on_received, .closed = on_closed};

void primary_link_set_state(struct replication *replication, enum link_state state) {
    atomic_store(&replication->primary.state, state);
    replication_update_admission(replication);
}

static enum link_state state_of(const struct replication *replication) {
    return (enum link_state)atomic_load(&replication->primary.state);
}

bool primary_link_is_stale(const struct primary_link *primary) {
    return primary->link_generation != primary->generation;
}

/* Whether there is something to drop. The snapshot and the stream may outlast their connections. */
static bool is_in_use(const struct primary_link *primary) {
    return primary->link != NULL || primary->loader != NULL || catch_up_is_pending(primary) ||
           primary->session.kind == SESSION_PRIMARY;
}

/* -- life -- */

void primary_link_init(struct replication *replication) {
    session_init(&replication->primary.session, 0, &replication->primary.out);
    atomic_store(&replication->primary.proven_ms,
                 UINT64_MAX); // Without a cluster any server at the address is accepted.
    catch_up_init(replication);
}

static void close_link(struct primary_link *primary) {
    struct link *link = primary->link;
    struct resp_client *greeter = primary->greeter;
    primary->link = NULL;
    primary->greeter = NULL;
    if (greeter != NULL) {
        resp_client_close(greeter);
    } else {
        link_close(link);
    }
}

void primary_link_deinit(struct replication *replication) {
    struct primary_link *primary = &replication->primary;
    receive_abort(replication);
    receive_deinit(replication);
    close_link(primary);
    network_unregister_session(replication->network, &primary->session);
    session_deinit(&primary->session);
    buffer_deinit(&primary->out);
    buffer_deinit(&primary->errors.text);
    primary_channel_close(primary);
    catch_up_deinit(replication);
    request_deinit(&primary->request);
}

static void tell_link_changed(const struct replication *replication) {
    if (replication->link_changed != NULL) replication->link_changed(replication->link_changed_arg);
}

/* The connection was closed, or will be: resets the state that belongs to it. */
static void clean_up(struct replication *replication, bool forgets_history) {
    struct primary_link *primary = &replication->primary;
    enum link_state state = state_of(replication);
    receive_abort(replication);
    primary_channel_close(primary);
    catch_up_clear(replication);
    primary->waits_for_log = false; // The next connection is read until it has to wait, too.
    if (primary->session.kind == SESSION_PRIMARY) {
        // An open MULTI is dropped; its commands are sent again when the replica continues.
        transaction_discard(&primary->session);
        network_unregister_session(replication->network, &primary->session);
        replication->stream_database = (int)primary->session.db;
        primary->session.kind = SESSION_NORMAL;
        if (primary->is_plain) forgets_history = true;
        if (!forgets_history) log_notice("Caching the disconnected master state.");
    }
    if (forgets_history) replication->has_history = false;
    if (state == LINK_CONNECTED) atomic_store(&primary->lost_ms, clock_monotonic_ms());
    primary_link_set_state(replication,
                           atomic_load(&replication->is_replica) ? LINK_DUE : LINK_NONE);
    if (state == LINK_CONNECTED) tell_link_changed(replication);
}

void primary_link_drop(struct replication *replication, bool forgets_history) {
    close_link(&replication->primary);
    clean_up(replication, forgets_history);
}

static void on_greeting_closed(void *arg, int reason) {
    struct replication *replication = arg;
    replication->primary.link = NULL;
    replication->primary.greeter = NULL;
    log_warning("Error condition on socket for SYNC: %s",
                reason == 0 ? "the primary closed the connection" : strerror(reason));
    clean_up(replication, false);
}

static void on_closed(void *arg, struct link *link, int reason) {
    struct replication *replication = arg;
    (void)link;
    (void)reason;
    replication->primary.link = NULL;
    log_notice("Connection with master lost.");
    bool is_current = !primary_link_is_stale(&replication->primary);
    // A snapshot that has arrived completely is still loaded: the old data has already been deleted
    // for it, as a rule. The stream that has arrived is still applied.
    if (is_current && state_of(replication) == LINK_LOADING &&
        !receive_has_given_up_nothing(replication))
        return;
    if (is_current && state_of(replication) == LINK_CONNECTED &&
        catch_up_is_pending(&replication->primary)) {
        catch_up_resume(replication);
        return;
    }
    clean_up(replication, false);
}

static void look_after(void *arg) {
    struct replication *replication = arg;
    struct primary_link *primary = &replication->primary;
    if (!primary_link_is_stale(primary)) return;
    if (is_in_use(primary)) primary_link_drop(replication, false);
    primary->targeted_ms = clock_monotonic_ms();
    primary->next_try_ms = 0; // A new address is tried at once.
    stream_errors_forget(replication);
    primary_link_tick(replication);
}

void primary_link_retarget(struct replication *replication) {
    ASSERT_PARKED();
    struct primary_link *primary = &replication->primary;
    primary->generation++;
    // Until worker 0 has handled the change, the old connection already counts as down.
    if (state_of(replication) == LINK_CONNECTED)
        atomic_store(&primary->lost_ms, clock_monotonic_ms());
    atomic_store(&primary->state, atomic_load(&replication->is_replica) ? LINK_DUE : LINK_NONE);
    if (primary->session.kind == SESSION_PRIMARY)
        replication->stream_database = (int)primary->session.db;
    replication_update_admission(replication);
    loop_post(replication->loop, look_after, replication);
}

/* -- the handshake -- */

static void on_connected(void *arg);

struct resp_client *primary_link_connect(struct replication *replication,
                                         const struct resp_client_events *events) {
    const struct tls_options *tls = &replication->made_of.network->tls;
    const struct resp_client_options options = {
        .link = {.certificates = tls->encrypts_replication ? tls->certificates : NULL,
                 .bind_source = replication->made_of.network->bind_source,
                 .receive_max = SIZE_MAX / 2,
                 .keepalive_s = (int)replication->made_of.network->keepalive_s,
                 .no_delay = true,
                 .account = LEDGER_REPLICATION},
        .reply_max = GREETING_MAX,
    };
    return resp_client_connect(replication->loop, replication->target.host,
                               replication->target.port, &options, events, replication);
}

static void connect_now(struct replication *replication) {
    static const struct resp_client_events events = {.connected = on_connected,
                                                     .closed = on_greeting_closed};
    struct primary_link *primary = &replication->primary;
    primary->next_try_ms = clock_monotonic_ms() + RETRY_MS;
    primary->link_generation = primary->generation;
    log_notice("Connecting to MASTER %s:%u", replication->target.host, replication->target.port);
    primary->greeter = primary_link_connect(replication, &events);
    if (primary->greeter == NULL) {
        log_warning("Unable to connect to MASTER: %s", strerror(errno));
        return;
    }
    primary->link = resp_client_link(primary->greeter);
    log_notice("MASTER <-> REPLICA sync started");
    primary_link_set_state(replication, LINK_CONNECTING);
}

static const char *sign_of(const struct reply *reply) {
    return reply->kind == REPLY_ERROR ? "-" : "";
}

static void on_pong(void *arg, const struct reply *reply);

static void on_connected(void *arg) {
    static const char *const ping[] = {"PING", NULL};
    struct replication *replication = arg;
    if (primary_link_is_stale(&replication->primary)) return;
    log_notice("Non blocking connect for SYNC fired the event.");
    replication->primary.connected_ms = clock_monotonic_ms();
    primary_link_set_state(replication, LINK_GREETING);
    resp_client_send_words(replication->primary.greeter, ping, on_pong, replication);
}

static void on_authenticated(void *arg, const struct reply *reply) {
    struct replication *replication = arg;
    if (primary_link_is_stale(&replication->primary) || reply->kind != REPLY_ERROR) return;
    log_warning("Unable to AUTH to MASTER: -%.*s", BYTES_PRINTED(reply->text));
    primary_link_drop(replication, false);
}

static void ask_for_stream(struct replication *replication);

static void on_informed(void *arg, const struct reply *reply) {
    struct replication *replication = arg;
    if (primary_link_is_stale(&replication->primary)) return;
    if (reply->kind == REPLY_ERROR)
        log_verbose("(Non critical) Master does not understand a REPLCONF: -%.*s",
                    BYTES_PRINTED(reply->text));
    if (resp_client_unanswered(replication->primary.greeter) == 0) ask_for_stream(replication);
}

/* Where its history has left the one that this server wrote as a primary. */
static void on_info(void *arg, const struct reply *reply) {
    struct replication *replication = arg;
    if (primary_link_is_stale(&replication->primary)) return;
    if (reply->kind == REPLY_BULK) own_writes_read_info(replication, reply->text);
    on_informed(replication, reply);
}

static void inform(struct replication *replication, const char *const *words) {
    resp_client_send_words(replication->primary.greeter, words, on_informed, replication);
}

/* By default the encrypted port, if the connection to the primary is encrypted. */
uint64_t primary_link_own_port(const struct replication *replication) {
    const struct network_options *network = replication->made_of.network;
    if (replication->options->announce_port != 0) return replication->options->announce_port;
    bool is_encrypted = network->tls.encrypts_replication && network->tls.port != 0;
    return is_encrypted ? network->tls.port : network_first_port(network);
}

void primary_link_login(struct replication *replication, struct resp_client *client,
                        resp_client_answer *answer) {
    const struct resp_login login = {.user = replication->options->primary_user,
                                     .password = buffer_view(&replication->options->primary_auth)};
    resp_client_login(client, &login, answer, replication);
}

static void name_capabilities(struct replication *replication) {
    enum { WORDS_MAX = 20 };
    const struct replication_options *options = replication->options;
    bool has_channel = primary_channel_is_offered(&replication->primary);
    const char *const names[] = {
        "eof",
        "psync2",
        "slot-moves",
        "vrestore",
        "rdb-14",
        has_channel ? "snapshot-channel" : NULL,
        has_channel && options->uses_rdb_channel ? "rdb-channel-repl" : NULL,
        has_channel && options->uses_dual_channel ? "dual-channel" : NULL,
    };
    const char *words[WORDS_MAX] = {"REPLCONF"};
    size_t count = 1;
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if (names[i] == NULL) continue;
        words[count++] = "capa";
        words[count++] = names[i];
    }
    inform(replication, words);
}

/* All commands before PSYNC are sent at once. */
static void introduce(struct replication *replication) {
    const struct replication_options *options = replication->options;
    char port[NUMBER_TEXT_MAX];
    primary_link_login(replication, replication->primary.greeter, on_authenticated);
    snprintf(port, sizeof(port), "%llu", (unsigned long long)primary_link_own_port(replication));
    inform(replication, (const char *const[]){"REPLCONF", "listening-port", port, NULL});
    if (options->announce_ip[0] != '\0')
        inform(replication,
               (const char *const[]){"REPLCONF", "ip-address", options->announce_ip, NULL});
    name_capabilities(replication);
    // Valkey requires it before it sends a snapshot that older servers can't read.
    inform(replication, (const char *const[]){"REPLCONF", "version", READS_AS_VALKEY, NULL});
    if (replication->node_id[0] != '\0')
        inform(replication, (const char *const[]){"REPLCONF", "set-cluster-node-id",
                                                  replication->node_id, NULL});
    replication->own_writes.has_info = false;
    if (own_writes_guard_copy(replication))
        resp_client_send_words(replication->primary.greeter, (const char *const[]){"INFO", NULL},
                               on_info, replication);
    else if (replication->own_writes.may_exist && replication->own_writes.has_known_id)
        resp_client_send_words(replication->primary.greeter,
                               (const char *const[]){"INFO", "replication", NULL}, on_info,
                               replication);
}

/* A server that asks for a password, or refuses a command, does exist. */
static bool is_welcome(const struct reply *reply) {
    if (reply->kind == REPLY_SIMPLE) return true;
    return reply->kind == REPLY_ERROR &&
           (bytes_start_with(reply->text, "NOAUTH") || bytes_start_with(reply->text, "NOPERM") ||
            bytes_start_with(reply->text, "ERR operation not permitted"));
}

static void on_pong(void *arg, const struct reply *reply) {
    struct replication *replication = arg;
    if (primary_link_is_stale(&replication->primary)) return;
    if (is_welcome(reply)) {
        log_notice("Master replied to PING, replication can continue...");
        introduce(replication);
        return;
    }
    log_warning("Error reply to PING from master: '%s%.*s'", sign_of(reply),
                BYTES_PRINTED(reply->text));
    primary_link_drop(replication, false);
}

/* A replica may hear of an election before the winner has taken over. The pauses grow by half. */
static void try_again_soon(struct replication *replication) {
    struct primary_link *primary = &replication->primary;
    uint64_t waited_ms = clock_monotonic_ms() - primary->targeted_ms;
    if (waited_ms > QUICK_RETRIES_MS) return;
    primary->next_try_ms = 0;
    loop_timer_start(replication->tick_timer, RETRY_MIN_MS + waited_ms / 2, 0);
}

static void on_psync_answered(void *arg, const struct reply *reply);

static void ask_for_stream(struct replication *replication) {
    struct primary_link *primary = &replication->primary;
    char offset[NUMBER_TEXT_MAX] = "-1";
    const char *words[] = {"PSYNC", "?", offset, NULL, NULL};
    primary->is_plain = false;
    primary->is_failover = atomic_load(&replication->failover.state) == FAILOVER_HANDING_OVER;
    if (primary->is_failover) words[3] = "FAILOVER";
    primary->asked_partial = replication->has_history;
    if (replication->has_history) {
        const struct log_history *log = &replication->log_history;
        uint64_t reached =
            log->can_continue ? log->loaded.offset : journal_offset(replication->journal);
        words[1] = log->can_continue ? log->loaded.id : replication->id;
        snprintf(offset, sizeof(offset), "%llu", (unsigned long long)reached + 1);
        log_notice("Trying a partial resynchronization (request %s:%s).", words[1], offset);
    } else {
        log_notice("Partial resynchronization not possible (no cached master)");
    }
    resp_client_send_words(primary->greeter, words, on_psync_answered, replication);
}

/* -- the answer to PSYNC -- */

void primary_link_end_greeting(struct replication *replication) {
    struct primary_link *primary = &replication->primary;
    primary->link = resp_client_detach_link(primary->greeter, &stream_events, replication);
    primary->greeter = NULL;
}

void primary_link_begin_snapshot(struct replication *replication, const struct sync_line *line) {
    struct primary_link *primary = &replication->primary;
    memcpy(primary->id, line->id, sizeof(primary->id));
    primary->offset = line->offset;
    log_notice("Full resync from master: %s:%llu", line->id, (unsigned long long)line->offset);
    own_writes_find(replication);
    receive_begin(replication);
}

static void begin_full(struct replication *replication, struct bytes text) {
    struct sync_line line;
    if (!sync_line_parse_full(text, &line)) {
        log_warning("Master replied with wrong +FULLRESYNC syntax.");
        line = (struct sync_line){0};
        memset(line.id, '0', REPLICATION_ID_LEN);
    }
    primary_link_end_greeting(replication);
    primary_link_begin_snapshot(replication, &line);
    failover_answered(replication, true);
}

/* Valkey's main link has more requests to send. With the other protocol only the stream follows. */
static void begin_channel(struct replication *replication, struct bytes text) {
    struct sync_line line = {0};
    bool is_dual = bytes_equal_text(text, "DUALCHANNELSYNC");
    if (!is_dual && !sync_line_parse_rdb_channel(text, &line)) {
        log_warning("Master replied with wrong +RDBCHANNELSYNC syntax.");
        primary_link_drop(replication, false);
        return;
    }
    if (!is_dual) primary_link_end_greeting(replication);
    primary_channel_open(replication, is_dual ? CHANNEL_DUAL : CHANNEL_RDB, line.client_id);
    failover_answered(replication, true);
}

/* The primary continues from the end of the append-only file. Everything is parked. */
static void adopt_loaded_history(struct replication *replication) {
    const struct history_note *loaded = &replication->log_history.loaded;
    // First, so that the bus does not take the new offset for one of the old stream.
    atomic_fetch_add(&replication->primary.stream_number, 1);
    memcpy(replication->id, loaded->id, sizeof(replication->id));
    journal_set_offset(replication->journal, loaded->offset);
    journal_set_database(replication->journal, loaded->database);
    replication->stream_database = loaded->database;
}

static void begin_partial(struct replication *replication, struct bytes words) {
    log_notice("Successful partial resynchronization with master.");
    while (words.len > 0 && words.data[0] == ' ')
        words = bytes_from(words, 1);
    primary_link_end_greeting(replication);
    replication_begin_exclusive(replication);
    if (!primary_link_is_stale(&replication->primary)) {
        own_writes_forget(replication);
        if (replication->log_history.can_continue) adopt_loaded_history(replication);
        if (words.len == REPLICATION_ID_LEN &&
            memcmp(words.data, replication->id, REPLICATION_ID_LEN) != 0) {
            char fresh[REPLICATION_ID_LEN + 1];
            bytes_to_text(words, fresh, sizeof(fresh));
            log_notice("Master replication ID changed to %s", fresh);
            replication_branch_history(replication, fresh);
            replicas_drop_all(replication, "the primary has a new replication id");
        }
        journal_open_backlog(replication->journal);
        primary_link_begin_stream(replication, replication->stream_database);
        log_history_note(replication);
        log_notice("MASTER <-> REPLICA sync: Master accepted a Partial Resynchronization.");
    }
    replication_end_exclusive(replication);
    failover_answered(replication, true);
}

/* The server does not support PSYNC. */
static void ask_with_sync(struct replication *replication, const struct reply *reply) {
    struct primary_link *primary = &replication->primary;
    log_warning("Master does not understand PSYNC (%s%.*s): asking with SYNC", sign_of(reply),
                BYTES_PRINTED(reply->text));
    primary->is_plain = true;
    rng_hex(&replication->rng, primary->id, REPLICATION_ID_LEN);
    primary->id[REPLICATION_ID_LEN] = '\0';
    primary->offset = 0;
    primary_link_end_greeting(replication);
    link_send(primary->link, BYTES_LITERAL("SYNC\r\n"));
    own_writes_find(replication);
    receive_begin(replication);
}

static void on_psync_answered(void *arg, const struct reply *reply) {
    struct replication *replication = arg;
    struct bytes text = reply->text;
    bool is_error = reply->kind == REPLY_ERROR;
    if (primary_link_is_stale(&replication->primary)) return;
    if (!is_error && bytes_start_with(text, "FULLRESYNC ")) {
        begin_full(replication, text);
    } else if (!is_error && (bytes_start_with(text, "RDBCHANNELSYNC") ||
                             bytes_equal_text(text, "DUALCHANNELSYNC"))) {
        begin_channel(replication, text);
    } else if (!is_error && bytes_start_with(text, "CONTINUE") &&
               !replication->primary.asked_partial) {
        log_warning("Master continues a history that this server does not have.");
        primary_link_drop(replication, true);
    } else if (!is_error && bytes_start_with(text, "CONTINUE")) {
        begin_partial(replication, bytes_from(text, strlen("CONTINUE")));
    } else if (is_error &&
               (bytes_start_with(text, "NOMASTERLINK") || bytes_start_with(text, "LOADING"))) {
        log_notice("Master is currently unable to PSYNC but should be in the future: -%.*s",
                   BYTES_PRINTED(text));
        primary_link_drop(replication, false);
        try_again_soon(replication);
    } else if (replication->primary.is_failover) {
        failover_answered(replication, false);
    } else {
        ask_with_sync(replication, reply);
    }
}

/* -- the stream -- */

/* When the whole log is on the disk, so is the whole stream: its snapshot is in the log's base, and
 * the rest (PING, GETACK) changes no data. */
static uint64_t durable_offset(const struct replication *replication) {
    const struct aof *aof = replication->made_of.modules->aof;
    uint64_t offset = journal_offset(replication->journal);
    return aof_has(aof, journal_log_position(replication->journal)) ? offset
                                                                    : aof_synced_offset(aof);
}

static struct bytes number_word(uint64_t number, char digits[NUMBER_TEXT_MAX]) {
    return bytes_of(digits, number_format_u64(number, digits));
}

/* Redis and Valkey look for FACK right after the offset, and ignore further words. */
static void acknowledge(struct replication *replication, uint64_t offset) {
    struct primary_link *primary = &replication->primary;
    if (primary->link == NULL || primary->is_plain) return;
    char digits[3][NUMBER_TEXT_MAX];
    struct bytes words[7] = {BYTES_LITERAL("REPLCONF"), BYTES_LITERAL("ACK"),
                             number_word(offset, digits[0])};
    uint32_t count = 3;
    if (aof_has(replication->made_of.modules->aof, 0)) {
        uint64_t durable = durable_offset(replication);
        words[count++] = BYTES_LITERAL("FACK");
        words[count++] = number_word(durable < offset ? durable : offset, digits[1]);
    }
    uint64_t incarnation = atomic_load(&replication->confirmation.incarnation);
    if (incarnation != 0) {
        words[count++] = BYTES_LITERAL("INCARNATION");
        words[count++] = number_word(incarnation, digits[2]);
    }
    struct buffer text = {0};
    request_append(&text, words, count); // It gets no reply.
    link_send(primary->link, buffer_view(&text));
    buffer_deinit(&text);
    primary->acked_ms = clock_monotonic_ms();
}

void primary_link_acknowledge(struct replication *replication) {
    acknowledge(replication, journal_offset(replication->journal));
}

void primary_link_note_getack(struct replication *replication) {
    replication->primary.has_getack = true;
    replication->primary.getack_offset = journal_offset(replication->journal);
}

static void name_end(char *out, size_t cap, const char *ip, uint16_t port) {
    snprintf(out, cap, strchr(ip, ':') != NULL ? "[%.46s]:%u" : "%.46s:%u", ip, port);
}

static void name_peer(struct session *session, struct link *link) {
    name_end(session->peer, sizeof(session->peer), link_peer_ip(link), link_peer_port(link));
    name_end(session->local, sizeof(session->local), link_local_ip(link), 0);
}

void primary_link_begin_stream(struct replication *replication, int database) {
    ASSERT_PARKED();
    struct primary_link *primary = &replication->primary;
    struct session *session = &primary->session;
    session_deinit(session);
    session_init(session, 0, &primary->out);
    session->kind = SESSION_PRIMARY;
    session_trust(session);
    session->reply.is_muted = true;
    session->reply.muted_error = &primary->errors.text;
    session->db = database < 0 ? 0 : (uint32_t)database;
    // Otherwise the primary has disconnected while its snapshot was being loaded.
    bool is_there = primary->link != NULL;
    uint64_t heard_ms = clock_monotonic_ms();
    if (!is_there) {
        heard_ms = primary->progress_ms;
    } else if (primary->catch_up.is_full) {
        heard_ms = link_received_ms(primary->link); // It may have disconnected since.
    }
    if (is_there) name_peer(session, primary->link);
    network_register_session(replication->network, session);
    primary->unit_at = primary->apply_at = primary->need_bytes = 0;
    primary->errors.linked_ms = clock_monotonic_ms();
    atomic_store(&primary->heard_ms, heard_ms);
    replication->has_history = true;
    log_history_forget_loaded(replication);
    atomic_fetch_add(&primary->stream_number, 1);
    atomic_store(&primary->was_up, true);
    primary_link_set_state(replication, LINK_CONNECTED);
    tell_link_changed(replication);
    confirmation_introduce(replication);
}

/* Commands that a stream may contain: effects of writes, and those of the replication protocol.
 * Others would act on a connection that belongs to no client. */
static bool is_expected(const struct replication *replication, const struct bytes *argv,
                        uint32_t argc) {
    static const char *const words[] = {"select", "ping", "replconf", "cluster"};
    const struct command *row =
        command_table_find_logged(replication->made_of.modules->commands, argv[0]);
    if (row == NULL) return true; // Dispatch refuses these, as it does unknown subcommands.
    if (row->subcommands != NULL && argc > 1) {
        const struct command *inner = command_find_subcommand(row, argv[1]);
        if (inner == NULL || (inner->flags & COMMAND_WRITE) != 0) return true;
    }
    if ((row->flags & (COMMAND_WRITE | COMMAND_MAY_REPLICATE | COMMAND_TRANSACTION)) != 0)
        return true;
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (strcmp(row->name, words[i]) == 0) return true;
    }
    return false;
}

/* With skip-module-data the keys of a module are not here, so its commands are left out, too. */
static bool skip_module_command(struct replication *replication, struct bytes name) {
    const struct command_modules *modules = replication->made_of.modules;
    if (!module_data_may_skip(modules->snapshotter) || !module_data_is_command(name) ||
        command_table_find_logged(modules->commands, name) != NULL)
        return false;
    uint64_t count = ++replication->primary.module_commands;
    char text[64];
    if ((count & (count - 1)) == 0) // At each power of two.
        log_warning("skip-module-data left out the primary's command %s; %llu so far",
                    bytes_to_text(name, text, sizeof(text)), (unsigned long long)count);
    return true;
}

/* In words; 0 if the request has none. */
static uint32_t private_prefix_length(const struct request *request) {
    static const char *const prefix[] = {REPLICATION_PRIVATE_PREFIX};
    if (request->argc <= ARRAY_COUNT(prefix)) return 0;
    for (size_t i = 0; i < ARRAY_COUNT(prefix); i++) {
        if (!bytes_equal_text(request->argv[i], prefix[i])) return 0;
    }
    return ARRAY_COUNT(prefix);
}

/* False: the command has not run, and has to wait. */
static bool run_command(struct replication *replication, const struct request *request) {
    struct session *session = &replication->primary.session;
    uint32_t skipped = private_prefix_length(request);
    const struct bytes *argv = request->argv + skipped;
    uint32_t argc = request->argc - skipped;
    struct bytes name = argv[0];
    session->active_ms = dispatch_batch_now_ms(replication->worker);
    if (UNLIKELY(skip_module_command(replication, name))) return true;
    if (is_expected(replication, argv, argc))
        return dispatch_run(replication->worker, session, argv, argc) != DISPATCH_PAUSED;
    log_warning("A command that is no part of a stream came from the primary and was left out: "
                "'%.*s'",
                (int)(name.len < 64 ? name.len : 64), (const char *)name.data);
    return true;
}

/* A command that has not run becomes the next one again. */
static void end_command(struct replication *replication, const struct request *request,
                        bool has_run) {
    struct primary_link *primary = &replication->primary;
    struct session *session = &primary->session;
    session->block = SESSION_NOT_BLOCKED; // Nothing would ever wake it.
    if (UNLIKELY(dispatch_last_failure(replication->worker)->count != primary->failures_before))
        stream_errors_note(replication, request->argv[0]);
    if (UNLIKELY(!has_run)) {
        primary->apply_at -= primary->running_bytes;
    } else if (session->transaction == NULL) {
        // Commands that dispatch has not journaled under its locks, because it ran nothing.
        if (session->stream.len > 0) journal_append_raw(replication->journal, session->stream);
        primary->unit_at = primary->apply_at;
    }
    session->stream = bytes_of(NULL, 0);
    primary->running_bytes = 0;
}

/* Runs the next command of the batch. False: it is not complete or has to wait, or the stream is
 * invalid. */
static bool apply_one(struct replication *replication, struct request *request,
                      bool *out_is_broken) {
    struct primary_link *primary = &replication->primary;
    static const struct request_limits limits = {UINT64_MAX / 4, true};
    struct bytes rest = bytes_from(primary->batch, primary->apply_at);
    if (rest.len == 0) return false;
    size_t consumed = 0;
    size_t need = 0;
    bool is_array = rest.data[0] == '*' || rest.data[0] == '\r' || rest.data[0] == '\n';
    enum request_result result =
        is_array ? request_parse(request, rest, &limits, &consumed, &need) : REQUEST_INVALID;
    if (result == REQUEST_INVALID) {
        log_warning("Protocol error from the primary: %s",
                    is_array ? request->error : "an inline command in the stream");
        *out_is_broken = true;
        return false;
    }
    if (result == REQUEST_INCOMPLETE) {
        primary->need_bytes = primary->apply_at - primary->unit_at + need;
        return false;
    }
    primary->apply_at += consumed;
    primary->running_bytes = consumed;
    primary->failures_before = dispatch_last_failure(replication->worker)->count;
    primary->session.stream =
        bytes_of(primary->batch.data + primary->unit_at, primary->apply_at - primary->unit_at);
    bool has_run = request->argc == 0 || run_command(replication, request);
    if (UNLIKELY(primary->running_bytes == 0)) return false; // See primary_link_finish_batch.
    end_command(replication, request, has_run);
    primary->waits_for_pass = !has_run;
    return has_run;
}

static void apply_rest(void *replication) {
    struct request request = {0};
    bool is_broken = false;
    while (apply_one(replication, &request, &is_broken)) {
    }
    request_deinit(&request);
}

/* Worker 0 may be parked inside a command: while it waits for the locks, or after it has released
 * them. That command is ended here, and its arguments stay valid until the worker returns.
 * The caller may also be that command: CLUSTER FAILOVER from a primary that shuts down. */
void primary_link_finish_batch(struct replication *replication) {
    ASSERT_PARKED();
    struct primary_link *primary = &replication->primary;
    if (!primary->is_applying || primary_link_is_stale(primary)) return;
    if (primary->running_bytes > 0)
        end_command(replication, &primary->request, !dispatch_cancel_waiting(replication->worker));
    primary->session.waits_for_passes = false;
    dispatch_lend(replication->worker, apply_rest, replication);
    stream_errors_end_history(replication);
}

static size_t apply(struct replication *replication, struct bytes bytes) {
    struct primary_link *primary = &replication->primary;
    struct turn *turn = dispatch_worker_turn(replication->worker);
    bool is_broken = false;
    primary->waits_for_pass = false;
    // When the primary is gone, a promotion may come at any time.
    primary->session.waits_for_passes = primary->link != NULL;
    if (bytes.len < primary->need_bytes) return 0;
    stream_errors_check_disk(replication);
    // If the unit began earlier, its part up to apply_at is already queued.
    primary->batch = bytes;
    primary->apply_at -= primary->unit_at;
    primary->unit_at = 0;
    primary->need_bytes = 0;
    primary->is_applying = true;
    primary->has_getack = false;
    dispatch_batch_begin(replication->worker);
    while (!primary_link_is_stale(primary) &&
           apply_one(replication, &primary->request, &is_broken)) {
        if (turn_should_yield(turn)) turn_yield(turn);
        if (primary->session.close_now || primary->errors.has_diverged) break;
    }
    primary->is_applying = false;
    primary->batch = bytes_of(NULL, 0);
    if (primary_link_is_stale(primary)) return bytes.len;
    if (primary->errors.has_diverged) {
        stream_errors_end_link(replication);
        return bytes.len;
    }
    if (primary->has_getack) acknowledge(replication, primary->getack_offset);
    if (is_broken) {
        primary_link_drop(replication, true);
        stream_errors_wait(replication);
        return bytes.len;
    }
    return primary->unit_at;
}

/* -- bytes from the primary -- */

void primary_link_update_reading(struct primary_link *primary) {
    if (primary->link != NULL)
        link_pause_reading(primary->link, primary->waits_for_log || primary->catch_up.is_full);
}

/* If the disk is full, writes of clients are refused, but those of the primary must not be: they
 * wait at the primary until the append-only file can be written again. If that takes too long the
 * primary closes the connection, and the replica asks for what it lacks later. */
static void wait_for_log(struct replication *replication) {
    struct primary_link *primary = &replication->primary;
    size_t unlogged = aof_buffer_bytes(replication->made_of.modules->aof);
    if (primary->waits_for_log ? unlogged > UNLOGGED_MAX / 2 : unlogged <= UNLOGGED_MAX) return;
    primary->waits_for_log = !primary->waits_for_log;
    log_warning(primary->waits_for_log ? "The disk takes nothing of the append-only file: the "
                                         "stream of the MASTER waits for it."
                                       : "The append-only file is written again, and the stream of "
                                         "the MASTER goes on.");
    primary_link_update_reading(primary);
    if (primary->waits_for_log) loop_timer_start(replication->tick_timer, TICK_MS, 0);
    if (!primary->waits_for_log) catch_up_resume(replication);
}

size_t primary_link_apply(struct replication *replication, struct bytes bytes) {
    if (bytes.len == 0) return 0;
    size_t used = apply(replication, bytes);
    if (state_of(replication) != LINK_CONNECTED) return used;
    atomic_fetch_add(&replication->stats.input_bytes, used);
    if (!replication->primary.waits_for_log) wait_for_log(replication);
    return used;
}

static size_t on_received(void *arg, struct link *link, struct bytes bytes) {
    struct replication *replication = arg;
    struct primary_link *primary = &replication->primary;
    size_t used = 0;
    if (primary_link_is_stale(primary)) return bytes.len;
    if (state_of(replication) == LINK_CONNECTED) {
        atomic_store(&primary->heard_ms, link_received_ms(link));
        if (!catch_up_is_pending(primary)) {
            used = primary_link_apply(replication, bytes);
            if (!primary->waits_for_pass) return used;
        }
    }
    while (used < bytes.len && state_of(replication) == LINK_RECEIVING &&
           primary->channel.protocol == CHANNEL_NONE) {
        size_t step = receive_bytes(replication, bytes_from(bytes, used));
        if (step == 0) return used;
        atomic_fetch_add(&replication->stats.input_bytes, step);
        used += step;
    }
    if (primary->link == link) catch_up_add(replication, bytes_from(bytes, used));
    return bytes.len;
}

/* -- the clock -- */

/* Whether nothing has arrived from the primary for too long, although this server was ready to
 * read. */
static bool is_silent(const struct replication *replication) {
    const struct primary_link *primary = &replication->primary;
    if (primary->link == NULL) return false;
    uint64_t silent_ms = primary->channel.protocol != CHANNEL_NONE
                             ? primary_channel_silent_ms(primary)
                             : link_silent_ms(primary->link);
    return silent_ms > replication->options->timeout_s * SECOND_MS;
}

void primary_link_tick(struct replication *replication) {
    struct primary_link *primary = &replication->primary;
    uint64_t now_ms = clock_monotonic_ms();
    if (is_in_use(primary) && primary_link_is_stale(primary))
        return; // look_after is already posted.
    if (atomic_load(&primary->is_gone)) {
        if (primary->link != NULL && state_of(replication) != LINK_LOADING)
            primary_link_drop(replication, false);
        return;
    }
    switch (state_of(replication)) {
    case LINK_NONE:
        break;
    case LINK_DUE:
        if (now_ms >= primary->next_try_ms && now_ms >= primary->errors.retry_ms)
            connect_now(replication);
        break;
    case LINK_CONNECTING:
    case LINK_GREETING:
        if (!is_silent(replication)) break;
        log_warning("Timeout connecting to the MASTER...");
        primary_link_drop(replication, false);
        break;
    case LINK_RECEIVING:
        if (atomic_load(&primary->awaits_proof_ms) != 0) {
            receive_check_proof(replication);
            break;
        }
        if (!is_silent(replication)) break;
        log_warning("Timeout receiving bulk data from MASTER... If the problem persists try to set "
                    "the 'repl-timeout' parameter in redis.conf to a larger value.");
        primary_link_drop(replication, true);
        break;
    case LINK_LOADING:
        // Tells the primary that this replica is alive while it is busy.
        if (primary->link == NULL || now_ms - primary->acked_ms < SECOND_MS) break;
        primary->acked_ms = now_ms;
        link_send(primary->link, BYTES_LITERAL("\n"));
        break;
    case LINK_CONNECTED:
        if (primary->session.close_now) {
            primary->next_try_ms = 0;
            primary_link_drop(replication, false);
        } else if (is_silent(replication)) {
            log_warning("MASTER timeout: no data nor PING received...");
            primary_link_drop(replication, false);
        } else {
            // The next tick may be a second away.
            uint64_t pause_ms = atomic_load(&replication->is_quiet) ? 0 : SECOND_MS;
            if (now_ms - primary->acked_ms >= pause_ms) primary_link_acknowledge(replication);
            if (primary->waits_for_log) wait_for_log(replication);
        }
        break;
    }
}
