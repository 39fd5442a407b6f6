#include "tests/engine/operations.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/base/number.h"
#include "server/command/entry.h"
#include "server/dispatch/execution/cost_models.h"
#include "server/dispatch/execution/held_messages.h"
#include "server/dispatch/execution/running.h"
#include "server/keyspace/key.h"
#include "tests/engine/history.h"
#include "tests/engine/schedule.h"

enum { WORDS_MAX = 32, FIRST_TOKEN = 100000 };

static struct trial *current; /* For handlers. */

/* -- records -- */

static uint32_t number_of(const struct operation *operation) {
    return (uint32_t)(operation - current->operations);
}

static uint32_t token_of(const struct operation *operation, uint32_t step) {
    return FIRST_TOKEN + number_of(operation) * STEPS_MAX + step;
}

struct operation *operation_of_token(struct bytes token, uint32_t *out_step) {
    int64_t number = 0;
    ASSERT(number_parse_i64(token, &number) && number >= FIRST_TOKEN);
    *out_step = (uint32_t)(number - FIRST_TOKEN) % STEPS_MAX;
    return &current->operations[(number - FIRST_TOKEN) / STEPS_MAX];
}

struct operation *operation_add(struct trial *trial, enum form form) {
    ASSERT(trial->operation_count < OPERATIONS_MAX);
    struct operation *operation = &trial->operations[trial->operation_count++];
    *operation = (struct operation){.form = form};
    return operation;
}

bool operation_appends(const struct operation *operation) {
    for (uint32_t i = 0; i < operation->step_count && operation->form < FORM_PUSH; i++) {
        if (operation->steps[i].kind == STEP_WRITE) return true;
    }
    return false;
}

struct loss *trial_add_loss(struct trial *trial, uint32_t keys, bool is_taken) {
    ASSERT(trial->loss_count < LOSSES_MAX);
    struct loss *loss = &trial->losses[trial->loss_count++];
    *loss = (struct loss){keys, is_taken, schedule_now_ns(), UINT64_MAX, UINT64_MAX, UINT64_MAX};
    return loss;
}

bool trial_has_slow_handler(const struct trial *trial) {
    for (uint32_t key = 0; key < KEY_COUNT; key++) {
        if (trial->in_handler[key] > 0) return true;
    }
    return false;
}

void operation_print(const struct operation *operation) {
    static const char *const forms[] = {
        "command",  "transaction",   "script",     "computed script",
        "function", "queued script", "KEYS",       "XREAD",
        "DEMOTE",   "push",          "first move", "second move"};
    static const char *const kinds[] = {"read", "write", "miss", "DBSIZE", "SCAN"};
    fprintf(stderr, "operation %u, %s: sent %" PRIu64 ", answered %" PRIu64 "%s\n",
            number_of(operation), forms[operation->form], operation->sent_ns,
            operation->answered_ns, operation->is_in_doubt ? ", in doubt" : "");
    for (uint32_t i = 0; i < operation->step_count; i++) {
        const struct step *step = &operation->steps[i];
        fprintf(stderr,
                "    %s k%u for %" PRIu64 " us: %u runs, the last from %" PRIu64 " to %" PRIu64
                ", result %" PRId64 "\n",
                kinds[step->kind], step->key, step->work_us, step->run_count, step->began_ns,
                step->ended_ns, step->result);
    }
}

_Noreturn void trial_fail(const struct operation *operation, const char *what) {
    fprintf(stderr, "%s\n", what);
    if (operation != NULL) operation_print(operation);
    abort();
}

/* -- the test's commands -- */

/* Runs the handler of one of the server's commands on the first `argc` arguments. */
static void run_as(struct command_context *context, const char *name, uint32_t argc) {
    const struct bytes word = bytes_of_text(name);
    const struct command_entry *container = NULL;
    const struct command_entry *entry =
        command_table_resolve(context_modules(context)->commands, &word, 1, &container);
    uint32_t own_argc = context->argc;
    context->argc = argc;
    entry->row->handler(context);
    context->argc = own_argc;
}

static void note_start(struct operation *operation, struct step *step) {
    // A partial stop does not wait for a detached handler.
    if (current->is_stopped && !dispatch_worker_turn(running_command()->worker)->is_detached)
        trial_fail(operation, "a command runs while the world is stopped");
    step->began_ns = step->ended_ns = schedule_now_ns();
    history_check_admission(current, operation);
}

/* SLOW.STRLEN key token microseconds, or SLOW.APPEND key token [microseconds]. */
static void run_step(struct command_context *context) {
    uint32_t index = 0;
    struct operation *operation = operation_of_token(context->argv[2], &index);
    struct step *step = &operation->steps[index];
    bool is_on_pool = offload_origin_id(context) != 0;
    note_start(operation, step);
    current->seen[SEEN_UNDONE_SCRIPT] += ++step->run_count > 1 && step->kind == STEP_WRITE;
    current->seen[SEEN_SCRIPT_ON_POOL] += context->in_script && is_on_pool;
    if (step->work_us > 0) {
        current->seen[SEEN_LONG_SCRIPT_ON_WORKER] +=
            context->in_script && !is_on_pool && step->work_us > LONG_COMMAND_US;
        if (current->in_handler[step->key]++ > 0 && step->kind == STEP_WRITE)
            trial_fail(operation, "a write shares its slot with another command");
        schedule_sleep_ns(step->work_us * 1000);
        current->in_handler[step->key]--;
        current->seen[SEEN_END_IN_STOP] += current->is_stopped;
    }
    if (step->kind == STEP_WRITE) {
        run_as(context, "append", 3);
        context_propagate(
            context, (struct bytes[]){BYTES_LITERAL("APPEND"), context->argv[1], context->argv[2]},
            3);
    } else {
        run_as(context, "strlen", 2);
    }
    step->ended_ns = schedule_now_ns();
}

static uint64_t estimate_step(const struct cost_query *query) {
    return cost_number(query, 3, 0) * 1000;
}

static enum role_order classify_order(const struct replication *replication,
                                      const struct bytes *argv) {
    (void)replication;
    (void)argv;
    return ROLE_ORDER_DEMOTES;
}

/* DEMOTE token */
static void demote(struct command_context *context) {
    uint32_t index = 0;
    struct operation *operation = operation_of_token(context->argv[1], &index);
    if (trial_has_slow_handler(current))
        trial_fail(operation, "a command has stopped the world beside a long command");
    if (operation->loss != NULL) operation->loss->applying_ns = schedule_now_ns();
    reply_simple(context->reply, "OK");
}

const struct command operation_commands[] = {
    {
        .name = "slow.strlen",
        .arity = 4,
        .group = GROUP_STRING,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO),
        .handler = run_step,
        .cost = COST_BY(estimate_step, 0),
        .since = "0.0.0",
        .summary = "Sleeps, and returns the length of a string.",
    },
    {
        .name = "slow.append",
        .arity = -3,
        .group = GROUP_STRING,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_WRITE,
        .keys = KEYS_AT(1, KEY_RW | KEY_INSERT),
        .handler = run_step,
        .cost = COST_MODEL(estimate_step, 0, 3, COST_IF_ARGUMENT),
        .since = "0.0.0",
        .summary = "Sleeps, and appends a token to a string.",
    },
    {
        .name = "demote",
        .arity = 2,
        .group = GROUP_SERVER,
        .class = COMMAND_CLASS_EXCLUSIVE,
        .flags = COMMAND_SETS_ROLE,
        .handler = demote,
        .since = "0.0.0",
        .summary = "Stops the world as REPLICAOF does, but keeps the role.",
    },
    COMMAND_END,
};

/* -- keyspace events -- */

static void count_event(struct command_context *context, const struct held_message *message) {
    (void)context;
    current->write_events += message->kind == EVENT_STRING;
    current->miss_events += message->kind == EVENT_MISS;
}

/* The list commands are the server's own, so their events tell when they run. */
static void note_list_event(struct bytes key, const char *event) {
    uint32_t list = (uint32_t)(key.data[key.len - 1] - 'a');
    bool is_push = strcmp(event, "rpush") == 0;
    if (!is_push && strcmp(event, "lpop") != 0) return;
    struct operation *operation = current->chain[is_push ? list : list + 1];
    note_start(operation, &operation->steps[is_push ? operation->step_count - 1 : 0]);
}

/* Like Pub/Sub, holds the events of a script that may be undone. */
static void notify(void *state, unsigned db, struct bytes key, unsigned event_class,
                   const char *event, bool is_copy) {
    (void)state;
    (void)db;
    (void)is_copy;
    if (event_class == EVENT_LIST) return note_list_event(key, event);
    const struct held_message message = {
        .send = count_event, .kind = event_class, .channel = key, .text = key};
    struct held_messages *held = held_messages_of(running_command());
    if (held != NULL) {
        held_messages_add(held, &message);
    } else {
        count_event(NULL, &message);
    }
}

/* -- requests -- */

static void append_key(struct buffer *text, const struct step *step) {
    buffer_append_format(text, step->kind == STEP_MISS ? " {k%u}absent" : " k%u", step->key);
}

static const char *command_of(const struct step *step) {
    if (step->kind == STEP_WRITE) return "SLOW.APPEND";
    return step->work_us > 0 ? "SLOW.STRLEN" : "STRLEN";
}

/* How many of the token and the time follow the key. */
static uint32_t argument_count(const struct step *step) {
    return step->work_us > 0 ? 2 : step->kind == STEP_WRITE;
}

static void append_command(struct buffer *text, const struct operation *operation, uint32_t index) {
    const struct step *step = &operation->steps[index];
    buffer_append_text(text, command_of(step));
    append_key(text, step);
    if (argument_count(step) > 0) buffer_append_format(text, " %u", token_of(operation, index));
    if (argument_count(step) > 1) buffer_append_format(text, " %" PRIu64, step->work_us);
}

/* The keys of all steps, and then a token and a time for each. */
static void append_script_arguments(struct buffer *text, const struct operation *operation) {
    for (uint32_t i = 0; i < operation->step_count; i++)
        append_key(text, &operation->steps[i]);
    for (uint32_t i = 0; i < operation->step_count; i++)
        buffer_append_format(text, " %u %" PRIu64, token_of(operation, i),
                             operation->steps[i].work_us);
}

static void append_call(struct buffer *text, const struct operation *operation, uint32_t index) {
    const struct step *step = &operation->steps[index];
    if (step->kind == STEP_DBSIZE) return buffer_append_text(text, "redis.call('DBSIZE'),");
    if (step->kind == STEP_SCAN) return buffer_append_text(text, "#redis.call('SCAN', '0'),");
    bool declares = operation->form == FORM_SCRIPT;
    buffer_append_format(text, "redis.call('%s', %s[%u]", command_of(step),
                         declares ? "KEYS" : "ARGV", index + 1);
    for (uint32_t i = 0; i < argument_count(step); i++)
        buffer_append_format(text, ", ARGV[%u]",
                             (declares ? 0 : operation->step_count) + 2 * index + i + 1);
    buffer_append_text(text, "),");
}

static void append_script(struct buffer *text, const struct operation *operation) {
    buffer_append_text(text, "EVAL \"return {");
    for (uint32_t i = 0; i < operation->step_count; i++)
        append_call(text, operation, i);
    buffer_append_format(text, "} -- %u\" %u", operation->is_new_script ? number_of(operation) : 0,
                         operation->form == FORM_SCRIPT ? operation->step_count : 0);
    append_script_arguments(text, operation);
}

/* Each argument of the function is a command. */
static const char library[] = "#!lua name=steps\n"
                              "redis.register_function('run', function(keys, args)\n"
                              "    local results = {}\n"
                              "    for i, command in ipairs(args) do\n"
                              "        local words = {}\n"
                              "        for word in command:gmatch('%S+') do\n"
                              "            words[#words + 1] = word\n"
                              "        end\n"
                              "        results[i] = redis.call(unpack(words))\n"
                              "    end\n"
                              "    return results\n"
                              "end)\n";

static void append_function_call(struct buffer *text, const struct operation *operation) {
    buffer_append_text(text, "FCALL run 0");
    for (uint32_t i = 0; i < operation->step_count; i++) {
        buffer_append_text(text, " \"");
        append_command(text, operation, i);
        buffer_append_text(text, "\"");
    }
}

static uint32_t command_count(const struct operation *operation) {
    if (operation->form == FORM_TRANSACTION) return operation->step_count + 2;
    return operation->form == FORM_QUEUED_SCRIPT ? 3 : 1;
}

bool operation_is_sent(const struct operation *operation) {
    return operation->sent_count == command_count(operation);
}

static void append_request(struct buffer *text, const struct operation *operation, uint32_t index) {
    const struct step *steps = operation->steps;
    if (command_count(operation) > 1 && (index == 0 || index == command_count(operation) - 1))
        return buffer_append_text(text, index == 0 ? "MULTI" : "EXEC");
    switch (operation->form) {
    case FORM_COMMAND:
        return append_command(text, operation, 0);
    case FORM_TRANSACTION:
        return append_command(text, operation, index - 1);
    case FORM_SCRIPT:
    case FORM_COMPUTED_SCRIPT:
    case FORM_QUEUED_SCRIPT:
        return append_script(text, operation);
    case FORM_FUNCTION:
        return append_function_call(text, operation);
    case FORM_KEYS:
        return buffer_append_text(text, "KEYS k*");
    case FORM_XREAD:
        return buffer_append_text(text, "XREAD BLOCK 1 STREAMS {k0}absent 0");
    case FORM_DEMOTE:
        return buffer_append_format(text, "DEMOTE %u", token_of(operation, 0));
    case FORM_PUSH:
        return buffer_append_format(text, "RPUSH {k%u}a %u", steps[0].key, token_of(operation, 0));
    case FORM_FIRST_MOVE:
        return buffer_append_format(text, "BLMOVE {k%u}a {k%u}b LEFT RIGHT 0", steps[0].key,
                                    steps[1].key);
    case FORM_SECOND_MOVE:
        return buffer_append_format(text, "BLMOVE {k%u}b {k%u}c LEFT RIGHT 0", steps[0].key,
                                    steps[1].key);
    }
}

void operation_send(struct operation *operation, struct words *out) {
    struct buffer text = {0};
    append_request(&text, operation, operation->sent_count++);
    ASSERT(words_split(out, buffer_view(&text), WORDS_MAX) == STATUS_OK);
    buffer_deinit(&text);
    operation->sent_ns = schedule_now_ns();
}

/* -- replies -- */

static bool take_results(struct operation *operation, const char *reply) {
    uint32_t count = 0;
    for (const char *at = strchr(reply, ':'); at != NULL; at = strchr(at + 1, ':')) {
        if (count == operation->step_count) return false;
        operation->steps[count++].result = strtoll(at + 1, NULL, 10);
    }
    return count == operation->step_count;
}

static bool take_reply(struct operation *operation, const char *reply) {
    char expected[32];
    if (strchr(reply, '-') != NULL)
        return operation->form == FORM_XREAD && strcmp(reply, "*-1\r\n") == 0;
    if (!operation_is_sent(operation) || operation->form == FORM_DEMOTE) return reply[0] == '+';
    if (operation->form == FORM_KEYS) {
        snprintf(expected, sizeof(expected), "*%d\r\n", KEY_COUNT);
    } else if (operation->form > FORM_PUSH) {
        snprintf(expected, sizeof(expected), "$%d\r\n%u\r\n", TOKEN_BYTES,
                 token_of(current->chain[0], 0));
    } else {
        return operation->form != FORM_XREAD && take_results(operation, reply);
    }
    return strncmp(reply, expected, strlen(expected)) == 0;
}

void operation_take_reply(struct operation *operation, struct bytes reply) {
    char text[512];
    snprintf(text, sizeof(text), "%.*s", (int)reply.len, (const char *)reply.data);
    if (take_reply(operation, text)) return;
    fprintf(stderr, "%s\n", text);
    trial_fail(operation, "that reply is wrong");
}

/* -- the beginning -- */

static void create_data(struct trial *trial) {
    struct engine *engine = trial->host.engine;
    struct dispatch_worker *worker = engine_begin_turn(engine, 0);
    struct buffer out = {0};
    struct session session;
    session_init(&session, 0, &out);
    session_trust(&session);
    dispatch_run(
        worker, &session,
        (struct bytes[]){BYTES_LITERAL("FUNCTION"), BYTES_LITERAL("LOAD"), bytes_of_text(library)},
        3);
    journal_open_log(engine->modules.journal);
    for (uint32_t i = 0; i < KEY_COUNT; i++) {
        char name[8];
        snprintf(name, sizeof(name), "k%u", i);
        struct key key;
        key_init(&key, engine->databases, 0, bytes_of_text(name));
        trial->slots[i] = key.slot;
        dispatch_run(worker, &session,
                     (struct bytes[]){BYTES_LITERAL("SET"), key.name, BYTES_LITERAL("")}, 3);
    }
    ASSERT(session.reply.error_count == 0);
    session_deinit(&session);
    buffer_deinit(&out);
    engine_end_turn(engine, 0);
}

void operations_attach(struct trial *trial) {
    current = trial;
    create_data(trial);
    struct dispatch_hooks *hooks = dispatcher_hooks(trial->host.engine->modules.dispatcher);
    hooks->classify_order = classify_order;
    hooks->notify = notify;
    // Events of misses change how a script is restarted.
    trial->event_classes = EVENT_STRING | EVENT_LIST | (schedule_random(2) == 0 ? EVENT_MISS : 0);
    hooks->notify_events = &trial->event_classes;
}
