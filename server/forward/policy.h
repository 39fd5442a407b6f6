/* What forwarding does with each command. */
#pragma once

#include "server/command/entry.h"
#include "server/forward/merge.h"

#define EVENTS_OPTION "notify-keyspace-events"

enum forward_way {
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

struct forward_policy {
    enum forward_way way;
    enum merge_kind merge;
    bool may_travel;       /* An owner runs it, if only within a transaction. */
    uint8_t shared_words;  /* WAY_SPLIT: how many follow the keys, and go to every part. */
    bool needs_probe;      /* WAY_SPLIT: an owner that knows no probes lacks the command, too. */
    bool is_repeatable;    /* Running it twice does no harm. */
    bool has_script;       /* Its first argument is the text of a script. */
    const char *with_text; /* For EVALSHA: the command that takes the text instead. */
    const char *refusal;
    bool covers_keys; /* WAY_SHARDS: it is about all keys, also those that move. */
    bool counts_receivers;
    bool sets_tracking;
    bool sets_own_options; /* WAY_ALL: a CONFIG SET of which only EVENTS_OPTION is for all nodes. */
    /* For a command whose arguments decide: returns another policy, or NULL for this one. */
    const struct forward_policy *(*refine)(const struct bytes *argv, uint32_t argc);
};

/* By command id. Free it with mem_free. */
struct forward_policy *forward_policies_create(const struct command_table *commands);

static inline const struct forward_policy *
forward_policy_refine(const struct forward_policy *policy, const struct bytes *argv,
                      uint32_t argc) {
    const struct forward_policy *other = policy->refine == NULL ? NULL : policy->refine(argv, argc);
    return other != NULL ? other : policy;
}
