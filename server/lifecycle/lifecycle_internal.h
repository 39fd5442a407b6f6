/* Shared by the files of this folder. */
#pragma once

#include "server/dispatch/dispatch.h"
#include "server/lifecycle/lifecycle.h"
#include "server/lifecycle/title.h"
#include "server/waiting/session_ids.h"

/* This server has become a primary or a replica. The world is stopped. */
void lifecycle_note_role(struct lifecycle *lifecycle);

/* Nothing is reported to the service manager any more. No other thread runs. */
void lifecycle_end_supervision(struct lifecycle *lifecycle);

/* The process's score as this server has changed it. */
struct oom_score {
    bool is_changed; /* Then `at_start` has the value at the start. */
    bool is_replica; /* The value that was applied last. */
    int at_start;
};

/* Brings the score in line with the options and the role. False: the kernel refused it (logged), as
 * it does when an ordinary user wants it lower. */
bool oom_score_apply(struct oom_score *state, const struct lifecycle_options *options,
                     bool is_replica);
/* Whether oom_score_apply would succeed. The score is as before afterwards. */
bool oom_score_is_allowed(const struct oom_score *state, const struct lifecycle_options *options,
                          bool is_replica);

/* A signal that is to begin a stop. */
struct shutdown_signal {
    int number;                /* The last one that was received. */
    uint64_t due_ms;           /* When it begins the stop; 0: none waits. On the node's thread. */
    _Atomic bool is_postponed; /* It does so when the append-only file has its base. */
};

/* The stop that is under way. It changes while the world is stopped. */
struct shutdown {
    _Atomic(enum shutdown_phase) phase; /* Only NONE, DONE and those that wait are stored. */
    int way;                            /* END_* */
    bool is_by_signal;
    uint64_t began_ms;
    uint64_t deadline_ms;      /* Of the phase. */
    struct session_ids askers; /* Clients that sent SHUTDOWN. */
    struct shutdown_history history;
    struct shutdown_signal signal;
};

struct lifecycle {
    struct lifecycle_options *options;
    struct command_modules *modules;
    struct process_title title;
    struct supervision *supervision; /* From lifecycle_begin on. */
    struct oom_score oom_score;
    int folder_before; /* A descriptor of it, for a change that is taken back; -1: none. */
    struct shutdown shutdown;
};

static inline bool lifecycle_is_replica(const struct lifecycle *lifecycle) {
    return (dispatcher_admission(lifecycle->modules->dispatcher) & ADMISSION_REPLICA) != 0;
}

void lifecycle_catch_signals(const struct lifecycle_options *options);
bool lifecycle_is_starting(void); /* From then until lifecycle_end_start. */

/* Whether `dir` names the working directory. It does not if that directory has been replaced. */
bool lifecycle_is_in_directory(const struct lifecycle *lifecycle);
