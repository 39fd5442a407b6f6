/* The part of a command's descriptor that tells the forwarding port how to run it (server/forward). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#define FORWARD_NOT_HERE(what) "ERR " what " is not available on the forwarding port: "
#define FORWARD_NO_REPLICATION                                                                     \
    FORWARD_NOT_HERE("Replication")                                                                \
    "a node has only its own shard's data. For a backup use dunlin-cli --cluster backup"
#define FORWARD_NO_CLUSTER "ERR This instance has cluster support disabled"

/* How the replies of several nodes become one. */
enum merge_kind {
    MERGE_FIRST,      /* All say the same: MSET, FLUSHALL, SCRIPT LOAD. */
    MERGE_SUM,        /* DEL, DBSIZE */
    MERGE_LEAST,      /* An integer, or each of an array of them: WAIT, SCRIPT EXISTS. */
    MERGE_JOIN,       /* Arrays, one after the other: KEYS. */
    MERGE_ANY,        /* A random one that is not null: RANDOMKEY. */
    MERGE_BY_KEY,     /* Arrays, with their elements in the order of the keys: MGET. */
    MERGE_MOST,       /* The highest integer: ACL DELUSER. */
    MERGE_FOUND,      /* As MERGE_SUM, but one OK is enough: CLIENT KILL. */
    MERGE_LINES,      /* Texts, one after the other: CLIENT LIST. */
    MERGE_INFO,       /* See server/forward/info_sum.h. */
    MERGE_UNION,      /* Arrays, with each element once: PUBSUB CHANNELS. */
    MERGE_UNION_SIZE, /* The number of those: PUBSUB NUMPAT. */
    MERGE_COUNTS,     /* Arrays of the same names, each with a count: PUBSUB NUMSUB. */
};

enum forward_way {
    WAY_DEFAULT, /* WAY_OWNER with keys, else WAY_HERE. Cluster commands are refused. */
    WAY_HERE,    /* It concerns the connection or this node. */
    WAY_REFUSED, /* With `refusal`. */
    WAY_OWNER,   /* To the one node that has all its keys; without keys, to that of slot 0. */
    WAY_SPLIT,   /* A part for each owner. */
    WAY_PUBLISH, /* To one node for all channels, so that all messages have one order. */
    WAY_SHARDS,  /* To each primary. */
    WAY_NODES,   /* The same, and to the replicas that can be reached. */
    WAY_ALL,     /* To each node, about its clients, users or figures. */
    WAY_SCAN,    /* To the owner of its cursor's slot. */
    WAY_WAIT,    /* To the nodes on which the client has written. */
    WAY_WATCH,
    WAY_EXEC,
};

/* Arguments without which the command stays on the client's node. */
enum forward_condition { IF_ANY_ARGUMENTS, IF_SUMMED_SECTION, IF_EVENTS_OPTION, IF_DEBUGGING };

struct forward_policy {
    enum forward_way way;
    enum merge_kind merge;
    enum forward_condition condition;
    bool may_travel;      /* An owner runs it, if only within a transaction. */
    uint8_t shared_words; /* WAY_SPLIT: how many follow the keys, and go to every part. */
    /* WAY_SPLIT: a write obeys session.is_dry_run. An owner without probes lacks the command. */
    bool needs_probe;
    bool is_repeatable;    /* Running it twice does no harm. */
    bool has_script;       /* Its first argument is the text of a script. */
    bool names_scripts;    /* The arguments of the subcommand are digests of scripts. */
    const char *with_text; /* For EVALSHA: the command that takes the text instead. */
    const char *refusal;
    bool covers_keys; /* WAY_SHARDS: it is about all keys, also those that move. */
    bool counts_receivers;
    bool sets_tracking;
    bool sets_own_options; /* WAY_ALL: a CONFIG SET that also has options for this node alone. */
};
