/* SENTINEL, and what PUBLISH and ROLE are for a sentinel. The core answers; a worker only passes
 * the words on to the node's loop, and the client waits for the reply. */
#include <string.h>

#include "server/base/compiler.h"
#include "server/base/mem.h"
#include "server/dispatch/execution/access.h"
#include "server/net/io/resolver.h"
#include "server/sentinel/sentinel_internal.h"
#include "server/waiting/session_host.h"

/* -- from a worker to the node's loop, and back -- */

/* A command on its way to the core. */
struct sent_command {
    struct sentinel_node *node;
    enum sentinel_input_type type;
    uint64_t client;
    uint8_t resp;
    struct buffer text; /* The words, one behind the other. */
    struct bytes *words;
    uint32_t word_count;
};

static struct sent_command *copy_command(const struct command_context *context,
                                         enum sentinel_input_type type, uint32_t from) {
    struct sent_command *command = mem_alloc_zero(sizeof(*command));
    command->node = context_modules(context)->sentinel;
    command->type = type;
    command->client = context->session->id;
    command->resp = context->reply->resp;
    command->word_count = context->argc - from;
    command->words = mem_alloc((command->word_count + 1) * sizeof(*command->words));
    for (uint32_t i = from; i < context->argc; i++)
        buffer_append_bytes(&command->text, context->argv[i]);
    size_t at = 0;
    for (uint32_t i = 0; i < command->word_count; i++) {
        size_t len = context->argv[from + i].len;
        command->words[i] = bytes_part(buffer_view(&command->text), at, len);
        at += len;
    }
    return command;
}

static void command_free(struct sent_command *command) {
    buffer_deinit(&command->text);
    mem_free(command->words);
    mem_free(command);
}

struct posted_answer {
    struct session_host *host;
    struct buffer text;
};

/* An error is written as one, so that the statistics and the audit log see the failure. */
static void write_answer(struct reply_writer *reply, struct bytes encoded) {
    if (!bytes_start_with(encoded, "-")) return reply_raw(reply, encoded);
    char *text = bytes_copy_text(bytes_part(encoded, 1, encoded.len - 3));
    reply_error(reply, text);
    mem_free(text);
}

static void on_answer(struct session *session, void *arg) {
    struct posted_answer *posted = arg;
    if (session != NULL) { // Else the client has left.
        write_answer(&session->reply, buffer_view(&posted->text));
        session_host_unblock(posted->host, session);
    }
    buffer_deinit(&posted->text);
    mem_free(posted);
}

static void answer(struct sentinel_node *node, uint64_t client, struct bytes text) {
    struct posted_answer *posted = mem_alloc_zero(sizeof(*posted));
    posted->host = node->modules->host;
    buffer_append_bytes(&posted->text, text);
    session_host_post(posted->host, client, on_answer, posted);
}

static void pass_on(struct sent_command *command, struct bytes resolved_ip) {
    const struct sentinel_input input = {
        .type = command->type,
        .client = command->client,
        .resp = command->resp,
        .words = command->words,
        .word_count = command->word_count,
        .resolved_ip = resolved_ip,
        .payload = command->word_count > 0 ? command->words[0] : (struct bytes){0},
    };
    sentinel_node_step(command->node, &input);
    if (command->type != SENTINEL_INPUT_COMMAND) // The core answers everything else.
        answer(command->node, command->client, BYTES_LITERAL(":1\r\n"));
    command_free(command);
}

static void on_name_known(void *arg, const struct resolved *found) {
    char ip[64];
    bool is_known = resolved_format(found, ip, sizeof(ip));
    pass_on(arg, is_known ? bytes_of_text(ip) : (struct bytes){0});
}

/* MONITOR <name> <host> <port> <quorum>: the host may have to be looked up first. */
static bool starts_lookup(struct sent_command *command) {
    char host[256];
    struct resolved digits;
    bool is_monitor = command->type == SENTINEL_INPUT_COMMAND && command->word_count == 5 &&
                      bytes_equal_text_nocase(command->words[0], "monitor");
    if (!is_monitor || !sentinel_wants_names(command->node->core)) return false;
    if (command->words[2].len == 0 || command->words[2].len >= sizeof(host)) return false;
    bytes_to_text(command->words[2], host, sizeof(host));
    if (resolve_digits(host, &digits)) return false;
    return lookup_start(command->node->modules->node_loop, host, on_name_known, command) != NULL;
}

static void on_command(void *arg) {
    struct sent_command *command = arg;
    if (!starts_lookup(command)) pass_on(command, (struct bytes){0});
}

void sentinel_commands_answer(struct sentinel_node *node, const struct sentinel_effect *effect) {
    answer(node, effect->client, effect->text);
}

/* -- handlers -- */

/* The client waits for the answer, so what it sends can't pile up in front of the core. */
static void send_to_core(struct command_context *context, enum sentinel_input_type type,
                         uint32_t from) {
    struct sent_command *command = copy_command(context, type, from);
    context->session->block = SESSION_BLOCKED_SENTINEL;
    loop_post(command->node->modules->node_loop, on_command, command);
}

static void ask_core(struct command_context *context) {
    send_to_core(context, SENTINEL_INPUT_COMMAND, 1);
}

/* Only sentinels need this right, so it tells them from users who may just publish. */
static bool may_ask_for_votes(const struct command_context *context) {
    const struct command_modules *modules = context_modules(context);
    const struct bytes argv[] = {BYTES_LITERAL("SENTINEL"),
                                 BYTES_LITERAL("is-master-down-by-addr")};
    const struct command_entry *container;
    const struct command_entry *entry =
        command_table_resolve_logged(modules->commands, argv, ARRAY_COUNT(argv), &container);
    return entry != NULL && access_check(modules->dispatcher, context->session, 0, entry, argv,
                                         ARRAY_COUNT(argv), ACCESS_AT_TOP, true) == ACCESS_GRANTED;
}

static void publish(struct command_context *context) {
    if (!bytes_equal_text(context->argv[1], SENTINEL_HELLO_CHANNEL)) {
        reply_error(context->reply, "ERR Only HELLO messages are accepted by Sentinel instances.");
        return;
    }
    send_to_core(
        context,
        may_ask_for_votes(context) ? SENTINEL_INPUT_HELLO : SENTINEL_INPUT_UNVERIFIED_HELLO, 2);
}

static void role(struct command_context *context) {
    struct sentinel_node *node = context_modules(context)->sentinel;
    pthread_mutex_lock(&node->lock);
    size_t count = sentinel_shard_count(node->core);
    reply_array(context->reply, 2);
    reply_bulk_text(context->reply, "sentinel");
    reply_array(context->reply, count);
    for (size_t i = 0; i < count; i++)
        reply_bulk_text(context->reply, sentinel_shard_name(node->core, i));
    pthread_mutex_unlock(&node->lock);
}

static void help(struct command_context *context) {
    static const char *const lines[] = {
        "CANDIDATES <name>",
        "    Which replicas could be promoted, and why the others could not.",
        "CKQUORUM <name>",
        "    Whether enough sentinels are usable for the quorum and for a majority.",
        "CONFIG GET <param> [<param> ...] | SET <param> <value> [<param> <value> ...]",
        "    What holds for the whole sentinel.",
        "DEBUG [<param> <ms> ...]",
        "    Periods and timeouts.",
        "EVENTS [<count>]",
        "    The last events, with their times.",
        "FAILOVER <name> [COORDINATED | FORCE] [TO <ip> <port>] [TIMEOUT <ms>]",
        "    Replace a primary that lives. With COORDINATED it hands over itself, or nothing",
        "    changes; with FORCE a replica may take over that has old data, or none.",
        "FAILOVER-STATUS [<name>]",
        "    How far a failover is, or how the last one ended.",
        "FLUSHCONFIG",
        "    Write the configuration file anew.",
        "GET-MASTER-ADDR-BY-NAME | GET-PRIMARY-ADDR-BY-NAME <name>",
        "    Address and port of the primary with that name.",
        "INFO-CACHE <name> [<name> ...]",
        "    The last INFO of primaries and their replicas.",
        "IS-MASTER-DOWN-BY-ADDR | IS-PRIMARY-DOWN-BY-ADDR <ip> <port> <epoch> <id>",
        "    For other sentinels: whether the primary there has failed, and a vote.",
        "MASTER | PRIMARY <name>",
        "    State of one primary.",
        "MASTERS | PRIMARIES",
        "    State of all primaries that are watched.",
        "MONITOR <name> <host> <port> <quorum>",
        "    Begin to watch a primary.",
        "MYID",
        "    Id of this sentinel.",
        "PAUSE <name> <ms>",
        "    No automatic failover for so long.",
        "PENDING-SCRIPTS",
        "    Scripts that run or wait.",
        "REMOVE <name>",
        "    End the watch over a primary.",
        "REPLICAS | SLAVES <name>",
        "    State of a primary's replicas.",
        "RESET <pattern> [FORCE]",
        "    Forget replicas and sentinels of the primaries whose names match. Only with FORCE "
        "while",
        "    a failover runs.",
        "SENTINELS <name>",
        "    State of the other sentinels that watch a primary.",
        "SET <name> <option> <value> [<option> <value> ...]",
        "    Change how a primary is watched.",
        "SIMULATE-FAILURE <point> [<point> ...] | HELP",
        "    End the process at a certain point of a failover.",
        "TOPOLOGY [<name>]",
        "    A primary with its replicas and its sentinels.",
        NULL,
    };
    context_help(context, lines);
}

/* -- rows -- */

static const struct argument setting_arguments[] = {
    {.name = "parameter", .kind = ARGUMENT_STRING},
    {.name = "value", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

static const struct argument config_actions[] = {
    {.name = "get", .kind = ARGUMENT_STRING, .token = "GET", .is_multiple = true},
    {.name = "set",
     .kind = ARGUMENT_BLOCK,
     .token = "SET",
     .is_multiple = true,
     .children = setting_arguments},
    {.name = NULL},
};

static const struct argument failure_points[] = {
    {.name = "crash-after-election", .kind = ARGUMENT_PURE_TOKEN, .token = "CRASH-AFTER-ELECTION"},
    {.name = "crash-after-promotion",
     .kind = ARGUMENT_PURE_TOKEN,
     .token = "CRASH-AFTER-PROMOTION"},
    {.name = "help", .kind = ARGUMENT_PURE_TOKEN, .token = "HELP"},
    {.name = NULL},
};

static const struct argument name_arguments[] = {
    {.name = "name", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

static const struct argument optional_name_arguments[] = {
    {.name = "name", .kind = ARGUMENT_STRING, .is_optional = true},
    {.name = NULL},
};

static const struct argument names_arguments[] = {
    {.name = "name", .kind = ARGUMENT_STRING, .is_multiple = true},
    {.name = NULL},
};

static const struct argument events_arguments[] = {
    {.name = "count", .kind = ARGUMENT_INTEGER, .is_optional = true},
    {.name = NULL},
};

static const struct argument debug_arguments[] = {
    {.name = "setting",
     .kind = ARGUMENT_BLOCK,
     .is_optional = true,
     .is_multiple = true,
     .children = setting_arguments},
    {.name = NULL},
};

static const struct argument config_arguments[] = {
    {.name = "action", .kind = ARGUMENT_ONE_OF, .children = config_actions},
    {.name = NULL},
};

static const struct argument failover_ways[] = {
    {.name = "coordinated", .kind = ARGUMENT_PURE_TOKEN, .token = "COORDINATED"},
    {.name = "force", .kind = ARGUMENT_PURE_TOKEN, .token = "FORCE"},
    {.name = NULL},
};

static const struct argument failover_target[] = {
    {.name = "ip", .kind = ARGUMENT_STRING},
    {.name = "port", .kind = ARGUMENT_INTEGER},
    {.name = NULL},
};

static const struct argument failover_arguments[] = {
    {.name = "name", .kind = ARGUMENT_STRING},
    {.name = "way", .kind = ARGUMENT_ONE_OF, .is_optional = true, .children = failover_ways},
    {.name = "target",
     .kind = ARGUMENT_BLOCK,
     .token = "TO",
     .is_optional = true,
     .children = failover_target},
    {.name = "milliseconds", .kind = ARGUMENT_INTEGER, .token = "TIMEOUT", .is_optional = true},
    {.name = NULL},
};

static const struct argument vote_arguments[] = {
    {.name = "ip", .kind = ARGUMENT_STRING},
    {.name = "port", .kind = ARGUMENT_INTEGER},
    {.name = "current-epoch", .kind = ARGUMENT_INTEGER},
    {.name = "runid", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

static const struct argument monitor_arguments[] = {
    {.name = "name", .kind = ARGUMENT_STRING},
    {.name = "host", .kind = ARGUMENT_STRING},
    {.name = "port", .kind = ARGUMENT_INTEGER},
    {.name = "quorum", .kind = ARGUMENT_INTEGER},
    {.name = NULL},
};

static const struct argument pause_arguments[] = {
    {.name = "name", .kind = ARGUMENT_STRING},
    {.name = "milliseconds", .kind = ARGUMENT_INTEGER},
    {.name = NULL},
};

static const struct argument reset_arguments[] = {
    {.name = "pattern", .kind = ARGUMENT_PATTERN},
    {.name = "force", .kind = ARGUMENT_PURE_TOKEN, .token = "FORCE", .is_optional = true},
    {.name = NULL},
};

static const struct argument set_arguments[] = {
    {.name = "name", .kind = ARGUMENT_STRING},
    {.name = "setting", .kind = ARGUMENT_BLOCK, .is_multiple = true, .children = setting_arguments},
    {.name = NULL},
};

static const struct argument failure_arguments[] = {
    {.name = "point", .kind = ARGUMENT_ONE_OF, .is_multiple = true, .children = failure_points},
    {.name = NULL},
};

/* A subcommand that the core answers. */
#define ASKS_CORE(name_, arity_, since_, arguments_, summary_)                                     \
    {                                                                                              \
        .name = (name_), .container = "sentinel", .arity = (arity_), .group = GROUP_SENTINEL,      \
        .class = COMMAND_CLASS_CLIENT, .flags = COMMAND_ADMIN | COMMAND_SENTINEL_ONLY,             \
        .handler = ask_core, .since = (since_), .arguments = (arguments_), .summary = (summary_),  \
        .complexity = "O(N) where N is how many instances are watched"                             \
    }

static const struct command subcommands[] = {
    ASKS_CORE("candidates", 3, "7.0.0", name_arguments,
              "Lists the replicas that are eligible for promotion, and why the others are not."),
    ASKS_CORE("ckquorum", 3, "2.8.4", name_arguments,
              "Checks whether enough sentinels are available to agree on a failure and to "
              "authorize a failover."),
    ASKS_CORE("config", -4, "6.2.0", config_arguments,
              "Reads or sets the sentinel's global options."),
    ASKS_CORE("debug", -2, "7.0.0", debug_arguments,
              "Reads or sets the periods and timeouts of the sentinel."),
    ASKS_CORE("events", -2, "7.0.0", events_arguments,
              "Lists the most recent events with their timestamps."),
    ASKS_CORE("failover", -3, "2.8.4", failover_arguments,
              "Starts a failover even if the sentinels do not consider the primary down."),
    ASKS_CORE("failover-status", -2, "7.0.0", optional_name_arguments,
              "Returns the progress of the current failover, or the outcome of the last one."),
    ASKS_CORE("flushconfig", 2, "2.8.4", NULL, "Rewrites the configuration file."),
    ASKS_CORE("get-master-addr-by-name", 3, "2.8.4", name_arguments,
              "Address and port of the primary with that name."),
    ASKS_CORE("get-primary-addr-by-name", 3, "7.0.0", name_arguments,
              "Address and port of the primary with that name."),
    {
        .name = "help",
        .container = "sentinel",
        .arity = 2,
        .group = GROUP_SENTINEL,
        .class = COMMAND_CLASS_CLIENT,
        .flags = COMMAND_LOADING | COMMAND_STALE | COMMAND_SENTINEL_ONLY,
        .handler = help,
        .since = "6.2.0",
        .summary = "Usage text for SENTINEL.",
        .complexity = "O(1)",
    },
    ASKS_CORE("info-cache", -3, "3.2.0", names_arguments,
              "Returns the most recent INFO replies of primaries and their replicas."),
    ASKS_CORE("is-master-down-by-addr", 6, "2.8.4", vote_arguments,
              "Returns whether this sentinel considers a primary down, and its vote for the "
              "failover leader."),
    ASKS_CORE("is-primary-down-by-addr", 6, "7.0.0", vote_arguments,
              "Returns whether this sentinel considers a primary down, and its vote for the "
              "failover leader."),
    ASKS_CORE("master", 3, "2.8.4", name_arguments, "State of one primary."),
    ASKS_CORE("masters", 2, "2.8.4", NULL, "State of all monitored primaries."),
    ASKS_CORE("monitor", 6, "2.8.4", monitor_arguments, "Starts monitoring a primary."),
    ASKS_CORE("myid", 2, "6.2.0", NULL, "ID of this sentinel."),
    ASKS_CORE("pause", 4, "7.0.0", pause_arguments,
              "Suspends automatic failovers of a primary for the given time."),
    ASKS_CORE("pending-scripts", 2, "2.8.4", NULL, "Lists the running and queued scripts."),
    ASKS_CORE("primaries", 2, "7.0.0", NULL, "State of all monitored primaries."),
    ASKS_CORE("primary", 3, "7.0.0", name_arguments, "State of one primary."),
    ASKS_CORE("remove", 3, "2.8.4", name_arguments, "Stops monitoring a primary."),
    ASKS_CORE("replicas", 3, "5.0.0", name_arguments, "State of a primary's replicas."),
    ASKS_CORE(
        "reset", -3, "2.8.4", reset_arguments,
        "Clears the known replicas and sentinels of the primaries whose names match a pattern."),
    ASKS_CORE("sentinels", 3, "2.8.4", name_arguments,
              "State of the other sentinels that monitor a primary."),
    ASKS_CORE("set", -5, "2.8.4", set_arguments, "Sets the monitoring options of a primary."),
    ASKS_CORE("simulate-failure", -3, "3.2.0", failure_arguments,
              "Terminates the sentinel at the given stage of a failover, for testing."),
    ASKS_CORE("slaves", 3, "2.8.0", name_arguments, "State of a primary's replicas."),
    ASKS_CORE("topology", -2, "7.0.0", optional_name_arguments,
              "Returns a primary with its replicas and its sentinels in one map."),
    COMMAND_END,
};

static const struct argument publish_arguments[] = {
    {.name = "channel", .kind = ARGUMENT_STRING},
    {.name = "message", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

const struct command sentinel_publish = {
    .name = "publish",
    .arity = 3,
    .group = GROUP_PUBSUB,
    .class = COMMAND_CLASS_CLIENT,
    .flags =
        COMMAND_PUBSUB | COMMAND_LOADING | COMMAND_STALE | COMMAND_FAST | COMMAND_SENTINEL_ONLY,
    .channels = CHANNELS_FIRST,
    .handler = publish,
    .since = "2.0.0",
    .summary = "Accepts hello messages from other sentinels.",
    .complexity = "O(1)",
    .arguments = publish_arguments,
};

const struct command sentinel_commands[] = {
    {
        .name = "sentinel",
        .arity = -2,
        .group = GROUP_SENTINEL,
        .flags = COMMAND_ADMIN | COMMAND_SENTINEL_ONLY,
        .subcommands = subcommands,
        .since = "2.8.4",
        .summary = "Parent of the subcommands of a sentinel.",
        .complexity = "depends",
    },
    {
        .name = "role",
        .arity = 1,
        .group = GROUP_SERVER,
        .class = COMMAND_CLASS_CLIENT,
        .flags =
            COMMAND_ADMIN | COMMAND_FAST | COMMAND_LOADING | COMMAND_STALE | COMMAND_SENTINEL_ONLY,
        .handler = role,
        .since = "2.8.12",
        .summary = "Returns the sentinel role and the names of the monitored primaries.",
        .complexity = "O(N) where N is how many there are",
    },
    COMMAND_END,
};
