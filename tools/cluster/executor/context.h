/* The options of a run of --cluster, how it reaches nodes, and where it prints. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "tools/client/client.h"
#include "tools/client/profile.h"
#include "tools/client/tls_options.h"
#include "tools/client/word_list.h"

/* The options of the command line. Texts are borrowed. */
struct cluster_options {
    /* Nodes and numbers. */
    int64_t replicas;  /* create, ensure: for each primary. */
    int64_t primaries; /* ensure: how many; 0: as many as the nodes allow. */
    const char *from;  /* reshard: ids, divided by commas, or "all"; import: address or file. */
    const char *to;    /* reshard: the receiving node's id. */
    int64_t slots;     /* reshard: how many; 0: ask. */
    const char *primary_id;      /* add-node: the primary to replicate. */
    struct word_list weights;    /* rebalance: "node=weight" each. */
    double threshold;            /* rebalance: percent that a node may be off. */
    const char *measure;         /* --by: the load for rebalance and map, the unit for restart. */
    const char *zones;           /* host=zone,...: instead of hosts, for spreading replicas. */
    bool uses_empty_primaries;   /* rebalance. */
    bool spreads_replicas;       /* rebalance: they change primaries, too. */
    bool spreads_primaries;      /* rebalance: planned failovers even them out. */
    bool simulates;              /* rebalance. */
    bool adds_replica;           /* add-node. */
    bool forces_role;            /* add-node: a member changes its role. */
    bool ignores_missing;        /* del-node: already gone is fine. */
    bool drains;                 /* del-node: moves its slots away first. */
    bool allows_few_primaries;   /* create with less than three. */
    bool is_exact;               /* ensure: drains and removes what is beyond the shape. */
    bool only_primaries;         /* call. */
    bool only_replicas;          /* call. */
    bool searches_owners;        /* check, fix: slots with more than one owner. */
    bool shows_extra_checks;     /* check: more findings than the reference has. */
    bool fixes_with_unreachable; /* fix: although primaries can't be reached. */
    bool fixes_coverage;         /* fix: --cluster-yes answers the questions about coverage, too. */
    bool is_forced;              /* failover, prepare, restart. */
    bool copies;                 /* import: the source keeps its keys. */
    const char *from_user;       /* import: credentials of the source. */
    char *from_password;         /* Owned by the code that parsed the options. */
    const char *from_password_file;
    bool asks_from_password;
    int64_t from_db; /* import: only this database; -1: all. */
    bool from_plain; /* import: the source does not use TLS, only the cluster does. */
    struct tls_options
        from_tls;             /* follow: of the source, if it is wanted. Owned as from_password. */
    const char *from_group;   /* follow: the name under which sentinels watch the source. */
    const char *target_group; /* compare: the same of the target. */
    char *sentinel_password;  /* Owned as from_password. */
    const char *sentinel_password_file;
    bool accepts_loss; /* follow: the standby takes the state of a source that has lost data. */
    /* follow, archive: for the links with the deployment at the verb's address, and at --cluster-from. */
    enum client_compression_mode compression;
    enum client_compression_mode from_compression;
    const char *buffer_size;  /* follow: of the stream that is kept for each shard. */
    const char *match;        /* import: only keys of this pattern. */
    const char *restore_mode; /* restore: load or seed. */
    const char *on_conflict;  /* restore, import: fail, skip or replace. */
    bool restores_partly;     /* restore: the good files of a backup that has bad ones. */
    const char *shared;       /* backup, restore: require or skip the shared users and options. */
    int64_t pause_ms;         /* backup: writes stand still so long at most; 0: they don't. */
    bool saves_local_users;   /* backup: a node's users, if the cluster shares none. */
    bool skips_note;          /* backup: the caller sends CLUSTER NOTEBACKUP. */
    bool keeps_users;         /* restore: never changes a user that exists. */
    bool starts_sharing; /* restore: switches the shared state on if users or options need it. */
    const char *restored_slots; /* restore: only keys of these slots, as in "0-5460,7000". */
    const char *skipped_file;   /* restore, import: gets the names of skipped keys that differ. */

    /* An archive. */
    const char *keep;         /* archive: for how long a moment stays restorable, as in "7d". */
    const char *base_every;   /* archive: the time between two snapshots of a shard. */
    const char *copy_command; /* archive: a shell runs it after new files. */
    const char *copy_timeout; /* archive: that command is ended after this time. */
    const char *at;           /* restore: the time to go back to, */
    const char *before;       /* or an event that history has printed. */
    const char *since;        /* history: the first moment that it lists, */
    const char *until;        /* and the last. */
    bool trusts_snapshots;    /* history: checks their sizes, and not their checksums. */

    /* A change of the deployment: prepare, set-access. */
    const char *config_path; /* The nodes' new configuration. */
    const char *former_path; /* Their earlier ones. */
    const char *revision;    /* Announced by nodes that have the change already. */
    const char *placement;   /* Likewise, for the part that decides where a node may run. */
    const char
        *runtime; /* Likewise, for where its program comes from and with which rights it runs. */
    int64_t container_bytes; /* The new memory limit of each node; 0: none. */
    int64_t deployed_count;  /* Nodes before the change. */

    /* A rolling restart. */
    const char *exec;          /* A shell runs it for each node or host. */
    const char *hosts;         /* Only these, divided by commas. */
    const char *changed_users; /* Comma-separated users that a restart may remove or change. */

    /* Moving keys. */
    int64_t pipeline;          /* Keys in one MIGRATE; 0: as many as take a few milliseconds. */
    int64_t timeout_ms;        /* Of one MIGRATE. */
    bool replaces_keys;        /* A key that the target has is overwritten. */
    bool ignores_memory;       /* Slots also go to a node that has no room for them. */
    bool plans_like_reference; /* reshard: its rounding, which may lose some slots. */
    int64_t parallel;          /* Pairs of nodes that work at a time; 0: as many as there are. */
    bool needs_atomic;         /* Fails where the servers cannot hand slots over at one moment. */
    bool avoids_atomic;        /* Moves keys although the servers could. */
    int64_t batch_slots;       /* Of one such migration; 0: some hundred. */
    const char *rate;          /* At most: "100" slots or "50mb" a second. */
    int64_t max_lag;           /* Waits while a replica is this many bytes behind; 0: never. */

    /* How the run behaves. */
    int64_t wait_seconds;     /* How long to wait for the join; 0: without limit. */
    bool has_wait;            /* That was given on the command line. */
    int64_t idle_seconds;     /* How long to wait for slots that others are moving. */
    const char *window;       /* Of the day, in which slots begin to move: "22:00-06:00". */
    int64_t grace_seconds;    /* How long running operations may continue after an interrupt. */
    bool says_yes;            /* Answers questions. */
    bool only_plans;          /* Shows the plan and changes nothing. */
    const char *plan_out;     /* Writes the plan as JSON. */
    const char *plan_in;      /* Runs exactly the plan of that file. */
    bool resumes;             /* Goes on with the newest interrupted run. */
    const char *state_dir;    /* Where interrupted runs are remembered; "none": nowhere. */
    const char *address_kind; /* ip, hostname or endpoint. */
    const char *address_map;  /* from=to,... or @file: for nodes behind address translation. */

    /* How it shows things. */
    const char *svg; /* map: a file to draw into. */
    int64_t map_width;
    int64_t map_rows;
    int64_t top_count;       /* top: how many tables; 0: until it is ended. */
    double interval_seconds; /* top: -i. */
    bool is_verbose;
};

/* How nodes are reached and how the tool talks. */
struct cluster_context {
    const struct profile *profile;
    struct cluster_options options;
    const char *user; /* NULL: none. */
    const char *password;
    const char *password_file; /* NULL, or where `password` is from. Each login reads it again. */
    enum client_family family;
    const struct client_tls *tls; /* For every connection; NULL: plain. */
    uint32_t connect_timeout_ms;
    uint32_t reply_timeout_ms; /* Of a new connection, from its login on; 0: the default. */
    bool has_color;
    bool is_json;     /* Standard output is for programs: an object on each line. */
    bool quotes_json; /* Texts that servers replied are quoted: ASCII, any bytes. */
    bool shows_bar;   /* Standard error is a terminal: progress is a bar there. */
    bool errors_fail; /* -e: an error reply of `call` is a failure. */
    const char *host; /* Of -h and -p, where they were given: `slot` asks it for owners. */
    int port;
    FILE *in;
    FILE *out;
    FILE *err;      /* For what has gone wrong. */
    FILE *progress; /* Standard error, for all else. */
};

/* The exit status of all sub-commands; scripts rely on it. An interrupted run ends with 130, 143 or
 * 141 (interrupt.h). */
enum cluster_status {
    CLUSTER_DONE = 0,            /* Also when there was nothing to do. */
    CLUSTER_FAILED = 1,          /* Or the check found something, or the user said no. */
    CLUSTER_NOTHING_PLANNED = 2, /* Only with --plan: the plan is empty. */
};
