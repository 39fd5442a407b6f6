/* What the clients of offload_test.c send, and what is recorded about it.
 *
 * An *operation* is an atomic unit of a few *steps*: one command, a transaction or a script. A write
 * appends its unique token to a string, and each step returns the string's length. So a reply says which
 * writes came before it. A slow step sleeps in its handler, with its slot locked.
 *
 * Only one thread of a schedule runs at a time, so the records need no locks. Times are virtual.
 */
#pragma once

#include "tests/engine/host.h"

#define MS_NS UINT64_C(1000000)

enum {
    KEY_COUNT = 6,                 /* "k0" to "k5", each in a slot of its own. */
    BYSTANDER_KEY = KEY_COUNT - 1, /* Only one client uses it, and only with short reads. */
    STEPS_MAX = 3,
    TOKEN_BYTES = 6,
    OPERATIONS_MAX = 10000,
};

enum step_kind {
    STEP_READ,
    STEP_WRITE,
    STEP_MISS, /* Reads an absent key in the key's slot. */
    /* Only in scripts, which must stop the world for these. */
    STEP_DBSIZE,
    STEP_SCAN,
};

struct step {
    enum step_kind kind;
    uint32_t key;
    uint64_t work_us; /* 0: it is short. */
    uint64_t
        began_ns; /* Of its last run. 0 for a short read, which uses the server's own command. */
    uint64_t ended_ns;
    uint32_t run_count;
    int64_t result;
};

enum form {
    FORM_COMMAND,
    FORM_TRANSACTION,
    FORM_SCRIPT,          /* It declares its keys. */
    FORM_COMPUTED_SCRIPT, /* It takes its keys from ARGV, so it needs the serial lock. */
    FORM_FUNCTION,        /* The same, and it can't be restarted. */
    FORM_QUEUED_SCRIPT,   /* The same in a transaction. */
    /* These have no steps. */
    FORM_KEYS,
    FORM_XREAD, /* It blocks until its timeout, so the pool must return it to its worker. */
    FORM_DEMOTE, /* It stops the world, and holds the fence up while it is deferred, as REPLICAOF does. */
    /* Their steps are writes to lists in the slots of the keys. An element passes through three lists. */
    FORM_PUSH,
    FORM_FIRST_MOVE,
    FORM_SECOND_MOVE,
};

struct operation {
    enum form form;
    struct step steps[STEPS_MAX];
    uint32_t step_count;
    bool
        is_new_script; /* Its text is unique, so the server has no estimate and runs it on a worker. */
    const struct client *client;
    uint32_t sent_count; /* Of its commands. */
    uint64_t sent_ns;
    uint64_t answered_ns; /* When its reply was released; 0: not yet. */
    bool is_in_doubt;
    struct loss *loss; /* Of a DEMOTE that has been deferred. */
    uint32_t position; /* In the journal: the number of operations that append, up to this one. */
};

/* The node has lost its role or some slots. Each event is bracketed by two times. */
struct loss {
    uint32_t keys; /* A bit for each key whose slot is lost. 0: the role is. */
    bool is_taken; /* The new owner lacks the latest writes. */
    uint64_t raising_ns;
    uint64_t raised_ns;
    uint64_t applying_ns; /* UINT64_MAX: not yet. */
    uint64_t applied_ns;
};

/* Situations that must occur in some seed, or the checks would prove nothing. */
enum coincidence {
    SEEN_WAIT_FOR_SLOT,
    SEEN_WAIT_FOR_SERIAL_LOCK,
    SEEN_WAIT_FOR_WORLD,
    SEEN_WAIT_FOR_FENCE,
    SEEN_UNDONE_SCRIPT,
    SEEN_SCRIPT_ON_POOL,
    SEEN_LONG_SCRIPT_ON_WORKER,
    SEEN_RETURN_FROM_POOL,
    SEEN_MOVE_BESIDE_LONG,
    SEEN_DOUBT_AT_COMMIT,
    SEEN_DOUBT_AT_RELEASE,
    SEEN_DEFERRED_DEMOTION,
    SEEN_SHORT_BESIDE_LONG,
    SEEN_STOP_BESIDE_LONG,
    SEEN_END_IN_STOP,
    SEEN_LOSS_IN_PARTIAL_STOP,
    SEEN_WORLD_IN_STREAM,
    COINCIDENCE_COUNT,
};

enum { LOSSES_MAX = 256 };

/* One seed. */
struct trial {
    struct host host;
    struct operation operations[OPERATIONS_MAX];
    uint32_t operation_count;
    struct loss losses[LOSSES_MAX];
    uint32_t loss_count;
    struct operation *chain[3]; /* The current push and its two moves. */
    uint16_t slots[KEY_COUNT];
    uint32_t in_handler[KEY_COUNT]; /* Slow steps in progress. */
    bool is_stopped;        /* The control thread has stopped the world, fully or in part. */
    uint64_t stopped_ns;    /* The sum of its pauses in such stops. */
    uint32_t event_classes; /* Of the keyspace events that are published. */
    uint64_t write_events;
    uint64_t miss_events;
    uint64_t seen[COINCIDENCE_COUNT];
};

/* Reports a violated property and aborts. `operation` may be NULL. */
_Noreturn void trial_fail(const struct operation *operation, const char *what);

bool trial_has_slow_handler(const struct trial *trial);

/* Adds a loss of which only `keys` and `is_taken` are known. */
struct loss *trial_add_loss(struct trial *trial, uint32_t keys, bool is_taken);

/* For engine_create. */
extern const struct command operation_commands[];

/* Creates the keys and the function, and installs the hooks. One trial at a time. */
void operations_attach(struct trial *trial);

struct operation *operation_add(struct trial *trial, enum form form);

/* Whether it appends to a string. */
bool operation_appends(const struct operation *operation);

/* Puts the operation's next command into `out`. */
void operation_send(struct operation *operation, struct words *out);
bool operation_is_sent(const struct operation *operation);

/* Checks the form of the reply to the last command, and records the results of the steps. */
void operation_take_reply(struct operation *operation, struct bytes reply);

/* The operation that has written `token`, and the index of its step. */
struct operation *operation_of_token(struct bytes token, uint32_t *out_step);

void operation_print(const struct operation *operation);
