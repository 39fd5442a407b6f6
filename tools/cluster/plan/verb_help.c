#include "tools/cluster/plan/verb_help.h"

#include <stdbool.h>
#include <stddef.h>
#include <string.h>

#include "server/base/compiler.h"

struct entry {
    const char *name;
    const char *text;
};

static const struct entry verbs[] = {
    {"create",
     "Makes a cluster of empty nodes: shares the slots out, lets the nodes meet, and puts\n"
     "replicas on other hosts and zones than their master. Given again, it goes on where it\n"
     "was interrupted; a cluster that is complete it leaves as it is.\n"},
    {"ensure",
     "Brings nodes into the wanted cluster from whatever there is: waits for those that do not\n"
     "answer yet, creates, adds, replicates, replaces dead replicas, balances. It asks nothing,\n"
     "does nothing twice, and any number of callers may give it at the same time: for start\n"
     "scripts and jobs. It never gives up keys; slots of a dead master without replicas go to\n"
     "others, empty, only with --cluster-fix-with-unreachable-masters.\n"
     "It removes no node that answers, unless --cluster-exact is given: then the cluster ends "
     "with\n"
     "just the named nodes and --cluster-masters shards. Other shards are drained, other members\n"
     "removed, and replicas leave their master's host or zone where they can.\n"},
    {"follow",
     "Makes this cluster a standby of --cluster-from: copies all keys, and then follows until it "
     "is\n"
     "stopped. Given again, it goes on where it was. It must reach each node of the source.\n"
     "The source is a cluster, one server, or a sentinel. It halts if the source loses data.\n"},
    {"accept-loss",
     "Ends the halt of this standby: its follower then overwrites the halted slots with what the\n"
     "source has now.\n"},
    {"copy-back", "Ends the halt of this standby: writes the keys of the halted slots to "
                  "--cluster-from. Changes\n"
                  "nothing if one has another value there, unless --cluster-restore-on-conflict "
                  "says which counts.\n"},
    {"switchover",
     "Lets this standby take over from its source without losing a write. The source becomes the\n"
     "standby. The follower must be running.\n"},
    {"promote", "Lets this standby take writes, and ends its link for good. Says up to which time "
                "the data is\n"
                "complete. For a source that is gone.\n"},
    {"prepare",
     "Checks a change before the named nodes restart with it, from the last to the first. Refuses\n"
     "a configuration that does not start or can't roll, too little memory, and the restart of a\n"
     "shard's last copy. Then it empties and removes the members that are not named.\n"},
    {"reshape",
     "Waits until the nodes have formed a cluster, then works as ensure --cluster-exact. An older\n"
     "run of prepare or reshape ends first.\n"},
    {"set-access",
     "Gives the running nodes the requirepass, masterauth, users and cluster-secret of a file, in\n"
     "an order that keeps them connected. Name all nodes. Given again, it completes the change.\n"},
    {"check",
     "Shows the nodes and says whether they agree, whether slots are on their way, and whether\n"
     "each slot has an owner.\n"},
    {"info", "Shows keys, slots and replicas of each master.\n"},
    {"fix", "Repairs what check finds. --plan shows each repair, its reason and its risk first.\n"},
    {"reshard", "Moves a number of slots with their keys from some masters to one.\n"},
    {"rebalance",
     "Moves slots until each master has its share, by slots or by what they hold. Replicas stay\n"
     "where they are, unless --cluster-spread-replicas is given: each that moves loads all data\n"
     "anew.\n"},
    {"add-node",
     "Adds empty nodes to the cluster of the last address: as masters without slots, or, with\n"
     "--cluster-slave, as replicas of a given master or of those that need one most.\n"
     "Given again, it goes on where it was interrupted.\n"},
    {"del-node",
     "Removes a node, also a dead one. It must have no slots, unless --cluster-drain moves them\n"
     "away first. The others refuse to meet a removed node again for 60 seconds.\n"},
    {"call", "Runs a command on each node and shows all replies.\n"},
    {"set-timeout", "Sets cluster-node-timeout on all nodes and in their configuration files.\n"},
    {"import",
     "Takes the keys of a server, of another cluster or of an RDB file. They leave the server,\n"
     "unless --cluster-copy is given. Given again, it goes on where it was interrupted.\n"},
    {"backup",
     "Writes an RDB file of each master and a description of the cluster into a folder, as one\n"
     "set, with the shared users and options. Given again, it goes on where it was interrupted.\n"},
    {"restore", "Puts such a folder into a cluster of any size, or makes fresh nodes the cluster "
                "that it was.\n"
                "Given again, it goes on where it was interrupted.\n"},
    {"verify-backup",
     "Reads such a folder and names the slots whose keys it lacks. Needs no cluster.\n"},
    {"top", "Shows what the nodes do, again and again.\n"},
    {"map", "Draws who has which slots, and how much is in them.\n"},
    {"nodes", "Lists the nodes: id, address, role, slots, epoch, state, zone.\n"},
    {"slots", "Lists who has which slots. Fails when some have no owner.\n"},
    {"slot",
     "Says in which slots keys lie, without any connection. With -h or -p it asks that node for\n"
     "the owners, too.\n"},
    {"drain", "Moves all slots of the nodes to the other masters. Nothing else moves.\n"},
    {"failover",
     "Lets a replica take over from its master, without losing a write, and waits for it. The id\n"
     "may be the master's: then its best replica does.\n"},
    {"wait", "Waits until check finds nothing and all nodes say that the cluster is up.\n"},
    {"diff", "Says which node takes whom for the owner of which slots, where the owner sees it "
             "otherwise.\n"},
    {"config",
     "get shows options and whether all nodes agree about them; set changes them on all nodes,\n"
     "until they restart.\n"},
    {"help", "Lists the verbs, or explains one.\n"},
};

static const struct entry options[] = {
    {"--by", "what counts as load"},
    {"--cluster-address", "how nodes are reached: ip, hostname or endpoint"},
    {"--cluster-address-map", "inside=outside,... or @file: nodes behind address translation"},
    {"--cluster-allow-few-masters", "less than three masters are fine"},
    {"--cluster-apply", "runs exactly the plan of that file, if the cluster still fits it"},
    {"--cluster-batch-slots", "this many slots are handed over at one moment"},
    {"--cluster-check-extra", "more findings; they don't change the exit status"},
    {"--cluster-config", "the nodes' new configuration file"},
    {"--cluster-copy", "the source keeps its keys"},
    {"--cluster-deployed", "how many nodes there are before the change"},
    {"--cluster-drain", "moves the node's slots away first"},
    {"--cluster-exact", "drains further shards, and removes members that are not named"},
    {"--cluster-fix-coverage", "--cluster-yes answers the questions about uncovered slots, too"},
    {"--cluster-fix-with-unreachable-masters",
     "goes on although that may give up keys of dead masters"},
    {"--cluster-force", "failover: without the master, which may lose its last writes; prepare, "
                        "promote: despite the checks"},
    {"--cluster-force-role", "a member may change its role"},
    {"--cluster-former-config", "its passwords are tried, and its other users deleted"},
    {"--cluster-from",
     "where from: ids divided by commas, or all; an address; for import also a file"},
    {"--cluster-from-askpass", "asks for the password of the source"},
    {"--cluster-from-master", "the group's name, if the sentinel watches several"},
    {"--cluster-from-sentinel-pass", "password of the sentinels, if it is not the source's"},
    {"--cluster-accept-loss", "for a cache: never halts, but follows a source that has lost data"},
    {"--cluster-buffer", "of the stream that is kept for each shard; 256mb"},
    {"--cluster-from-tls", "the source has TLS settings of its own"},
    {"--cluster-from-cacert", "authority of the source's certificates"},
    {"--cluster-from-cert", "certificate to show to the source"},
    {"--cluster-from-key", "private key of that certificate"},
    {"--cluster-from-sni", "server name to send to the source"},
    {"--cluster-from-db", "only this database of the source"},
    {"--cluster-from-pass", "password of the source"},
    {"--cluster-from-plain",
     "with --tls: the source is not encrypted; import needs --cluster-copy"},
    {"--cluster-from-user", "user of the source"},
    {"--cluster-grace", "how long what has begun may go on after an interrupt"},
    {"--cluster-ignore-memory", "moves slots also to a node with too little memory for their keys"},
    {"--cluster-ignore-missing", "it is fine if the node is gone already"},
    {"--cluster-keep-users", "restore only adds users; follow leaves them alone"},
    {"--cluster-local-users", "without shared state, saves the users of one node"},
    {"--cluster-legacy-slot-migration", "moves keys although the servers could hand slots over"},
    {"--cluster-map-by", "what the picture shades"},
    {"--cluster-map-rows", "lines of the picture"},
    {"--cluster-map-width", "columns of the picture"},
    {"--cluster-master-id", "whom the new node replicates; else the master that needs it most"},
    {"--cluster-masters", "how many masters, at least; else as many as the nodes allow"},
    {"--cluster-match", "only keys of this pattern"},
    {"--cluster-max-lag", "waits while a replica is more bytes behind"},
    {"--cluster-memory-limit", "the new limit of each node's container"},
    {"--cluster-no-note", "leaves CLUSTER NOTEBACKUP to the caller"},
    {"--cluster-only-masters", "asks masters only"},
    {"--cluster-only-replicas", "asks replicas only"},
    {"--cluster-parallel", "this many pairs of nodes at a time"},
    {"--cluster-pause", "writes stand still at most so long, so that the files are of one moment"},
    {"--cluster-pipeline", "keys in one MIGRATE; else as many as take a few milliseconds"},
    {"--cluster-placement", "unless they announce this text, nodes may get other machines"},
    {"--cluster-plan-compat", "rounds as redis-cli does, which may lose some slots"},
    {"--cluster-plan-out", "writes the plan into a file"},
    {"--cluster-rate", "at most so much a second: 100 slots, or 50mb"},
    {"--cluster-replace", "overwrites keys that the target has; follow: all its data"},
    {"--cluster-replicas", "replicas of each master"},
    {"--cluster-restore-mode", "load: into any cluster; seed: into fresh nodes, as it was"},
    {"--cluster-restore-on-conflict", "what happens to keys that exist already"},
    {"--cluster-restore-partial", "restores what is left of a backup that lacks slots"},
    {"--cluster-resume", "goes on with the newest interrupted run"},
    {"--cluster-revision", "nodes that announce this deployment do not restart"},
    {"--cluster-runtime", "unless they announce this text, nodes are started in another way"},
    {"--cluster-search-multiple-owners", "also looks for slots that several nodes have keys of"},
    {"--cluster-shared", "shared users and options: fails without them, or leaves them out"},
    {"--cluster-simulate", "shows the moves, moves nothing"},
    {"--cluster-slave", "as a replica"},
    {"--cluster-slots", "how many slots"},
    {"--cluster-spread-replicas", "replicas change masters, too, to be on other hosts and zones"},
    {"--cluster-start-sharing", "switches cluster-shared-state on if users or options are missing"},
    {"--cluster-state-dir", "where interrupted runs are remembered; none: nowhere"},
    {"--cluster-threshold", "percent that a master may be off its share"},
    {"--cluster-timeout", "milliseconds for one MIGRATE"},
    {"--cluster-to", "who receives: an id"},
    {"--cluster-top-count", "this many tables, then it ends"},
    {"--cluster-use-atomic-slot-migration", "fails where the servers cannot hand slots over"},
    {"--cluster-use-empty-masters", "masters without slots get some, too"},
    {"--cluster-wait", "patience; 0 waits for ever; else 120 seconds"},
    {"--cluster-wait-idle", "patience while others move slots"},
    {"--cluster-weight", "shares: 2 gets twice as much as 1, and 0 nothing"},
    {"--cluster-window", "slots begin to move only in this part of the day, as in 22:00-06:00"},
    {"--cluster-yes", "answers questions with yes"},
    {"--cluster-zone", "where hosts are, if the nodes' availability-zone does not say it"},
    {"--json", "an object on each line, for programs"},
    {"--plan", "shows each step and its risk, changes nothing"},
    {"--svg", "a file to draw into"},
    {"-i", "seconds between two tables"},
};

const char *const verb_help_common[] = {
    "--plan",
    "--json",
    "--cluster-yes",
    "--cluster-address ip|hostname|endpoint",
    "--cluster-address-map <from=to,...>",
    NULL,
};

static const char *const none[] = {NULL};

static const char *const moving[] = {
    "--cluster-parallel <pairs>",      "--cluster-rate <slots or bytes a second>",
    "--cluster-max-lag <bytes>",       "--cluster-window <from-until>",
    "--cluster-wait-idle <seconds>",   "--cluster-grace <seconds>",
    "--cluster-batch-slots <slots>",   "--cluster-use-atomic-slot-migration",
    "--cluster-legacy-slot-migration", NULL,
};

static const char *const keeping[] = {
    "--cluster-plan-out <file>",
    "--cluster-apply <file>",
    "--cluster-resume",
    "--cluster-state-dir <folder>",
    NULL,
};

const char *const *verb_help_moving(const char *verb) {
    static const char *const verbs_that_do[] = {"reshard", "rebalance", "drain",  "del-node",
                                                "ensure",  "prepare",   "reshape"};
    for (size_t i = 0; i < ARRAY_COUNT(verbs_that_do); i++) {
        if (strcmp(verbs_that_do[i], verb) == 0) return moving;
    }
    return none;
}

const char *const *verb_help_keeping(const char *verb) {
    bool keeps = strcmp(verb, "reshard") == 0 || strcmp(verb, "rebalance") == 0;
    return keeps ? keeping : none;
}

const char verb_help_status[] =
    "  0              done, or there was nothing to do\n"
    "  1              it failed, was refused, or found something wrong\n"
    "  2              with --plan: there is nothing to do\n"
    "  130, 143, 141  ended by an interrupt, by SIGTERM, or because nobody reads the output\n";

static const char *find(const struct entry *entries, size_t count, const char *name, size_t len) {
    for (size_t i = 0; i < count; i++) {
        if (strlen(entries[i].name) == len && memcmp(entries[i].name, name, len) == 0) {
            return entries[i].text;
        }
    }
    return NULL;
}

const char *verb_help_text(const char *verb) {
    return find(verbs, ARRAY_COUNT(verbs), verb, strlen(verb));
}

const char *verb_help_option(const char *option) {
    return find(options, ARRAY_COUNT(options), option, strcspn(option, " "));
}
