#include "tools/cluster/plan/verb_help.h"

#include <stddef.h>
#include <string.h>

#define OPTION(syntax, meaning)                                                                    \
    { (syntax), (meaning) }
#define OPTIONS(...) ((const struct verb_option[]){__VA_ARGS__, {NULL, NULL}})

/* Options that mean the same for each verb that takes them. */
#define JSON OPTION("--json", "an object on each line, for programs")
#define PLAN OPTION("--plan", "shows each step and its risk, changes nothing")
#define YES OPTION("--cluster-yes", "answers the question with yes")
#define ADDRESS_MAP                                                                                \
    OPTION("--cluster-address-map <from=to,...>", "or @file: for nodes behind address "            \
                                                  "translation")
#define CLUSTER                                                                                    \
    JSON, OPTION("--cluster-address ip|hostname|endpoint", "how the nodes are reached"), ADDRESS_MAP
#define WAIT(what)                                                                                 \
    OPTION("--cluster-wait <seconds>", "how long to wait for " what "; 120, and 0 for ever")
#define ZONE                                                                                       \
    OPTION("--cluster-zone <host=zone,...>", "where hosts are, if availability-zone does not say")
#define REPLICAS OPTION("--cluster-replicas <count>", "replicas of each master")
#define FEW_MASTERS OPTION("--cluster-allow-few-masters", "less than three masters are fine")
#define THRESHOLD                                                                                  \
    OPTION("--cluster-threshold <percent>", "how far a master may be off its share; 2")
#define OWNERS                                                                                     \
    OPTION("--cluster-search-multiple-owners", "also finds slots with keys on several nodes")
#define UNREACHABLE                                                                                \
    OPTION("--cluster-fix-with-unreachable-masters",                                               \
           "goes on although keys of dead masters may be lost")
#define MATCH OPTION("--cluster-match <pattern>", "only keys of this pattern")
#define FROM_DB                                                                                    \
    OPTION("--cluster-from-db <number>", "only this database of the source, as database 0")
#define SHARED                                                                                     \
    OPTION("--cluster-shared require|skip", "fails without shared users and options, or skips "    \
                                            "them")
#define ON_CONFLICT                                                                                \
    OPTION("--cluster-restore-on-conflict fail|skip|replace",                                      \
           "what happens to keys that exist already")
#define SKIPPED_FILE                                                                               \
    OPTION("--cluster-skipped-file <path>", "lists the skipped keys that differ; else in TMPDIR")
#define MIGRATE                                                                                    \
    OPTION("--cluster-pipeline <keys>",                                                            \
           "keys in one MIGRATE; else as many as take a few milliseconds"),                        \
        OPTION("--cluster-timeout <ms>", "limit for one MIGRATE; 60000")
#define MOVING                                                                                     \
    OPTION("--cluster-parallel <pairs>", "this many pairs of nodes at a time"),                    \
        OPTION("--cluster-rate <slots or size>", "at most so much a second: 100 slots, or 50mb"),  \
        OPTION("--cluster-max-lag <bytes>", "waits while a replica is further behind"),            \
        OPTION("--cluster-window <from-until>",                                                    \
               "slots begin to move only then, as in 22:00-06:00"),                                \
        OPTION("--cluster-ignore-memory",                                                          \
               "moves slots also to a node with too little memory for them"),                      \
        OPTION("--cluster-grace <seconds>", "how long a move may go on after an interrupt; 30"),   \
        OPTION("--cluster-batch-slots <count>", "this many slots are handed over at one moment"),  \
        OPTION("--cluster-use-atomic-slot-migration",                                              \
               "fails where the servers can't hand slots over"),                                   \
        OPTION("--cluster-legacy-slot-migration",                                                  \
               "moves keys although the servers could hand slots over"),                           \
        MIGRATE,                                                                                   \
        OPTION("--cluster-replace", "overwrites a key that the receiving node has already")
#define SAVED_PLAN                                                                                 \
    OPTION("--cluster-wait-idle <seconds>", "how long to wait while others move slots"),           \
        OPTION("--cluster-plan-out <file>", "writes the plan into a file"),                        \
        OPTION("--cluster-apply <file>", "runs exactly that plan, if the cluster still fits it"),  \
        OPTION("--cluster-resume", "goes on with the newest interrupted run"),                     \
        OPTION("--cluster-state-dir <folder>",                                                     \
               "where interrupted runs are remembered; none: nowhere")
#define SHAPE                                                                                      \
    OPTION("--cluster-masters <count>", "how many shards the cluster is to have"), REPLICAS,       \
        THRESHOLD, ZONE, WAIT("the nodes")
#define SOURCE_LOGIN                                                                               \
    OPTION("--cluster-from-user <name>", "user of the source"),                                    \
        OPTION("--cluster-from-pass <password>", "its password; or set DUNLINCLI_FROM_AUTH"),      \
        OPTION("--cluster-from-pass-file <file>", "a file with that password"),                    \
        OPTION("--cluster-from-askpass", "asks for that password")
#define SENTINELS                                                                                  \
    OPTION("--cluster-from-master <name>", "the source's group, if its sentinels watch several"),  \
        OPTION("--cluster-from-sentinel-pass <password>",                                          \
               "of the sentinels, if it is not the source's"),                                     \
        OPTION("--cluster-from-sentinel-pass-file <file>", "a file with that password")
#define ANY_SOURCE                                                                                 \
    OPTION("--cluster-from <host:port,...>",                                                       \
           "the source: a node of a cluster, one server, or sentinels"),                           \
        SENTINELS, SOURCE_LOGIN,                                                                   \
        OPTION("--cluster-from-plain", "with --tls: the source is not encrypted"),                 \
        OPTION("--cluster-from-tls", "the source has TLS settings of its own:"),                   \
        OPTION("--cluster-from-cacert <file>", "the authority of its certificates"),               \
        OPTION("--cluster-from-cert <file>", "the certificate to show to it"),                     \
        OPTION("--cluster-from-key <file>", "the private key of that certificate"),                \
        OPTION("--cluster-from-sni <name>", "the server name to send to it")

#define THREE_NODES "10.0.0.1:6379 10.0.0.2:6379 10.0.0.3:6379"

const struct verb_help verb_helps[] = {
    {
        .group = "Create and change a cluster",
        .name = "create",
        .summary = "Makes a cluster of empty nodes",
        .text = "Makes a cluster of empty nodes: shares the slots out, lets the nodes meet, and\n"
                "puts replicas on other hosts and zones than their master. Given again, it goes\n"
                "on where it was interrupted; a cluster that is complete it leaves as it is.\n",
        .example = THREE_NODES,
        .options =
            OPTIONS(REPLICAS, ZONE, FEW_MASTERS, WAIT("the nodes to join"), YES, PLAN, CLUSTER),
    },
    {
        .name = "ensure",
        .summary = "Brings nodes into the wanted shape, from any state",
        .text = "Brings nodes into the wanted cluster from whatever there is: waits for those\n"
                "that do not answer yet, creates, adds, replicates, replaces dead replicas,\n"
                "balances. It asks nothing, does nothing twice, and any number of callers may\n"
                "give it at the same time: for start scripts and jobs. It never gives up keys;\n"
                "slots of a dead master without replicas go to others, empty, only with\n"
                "--cluster-fix-with-unreachable-masters. It removes no node that answers,\n"
                "unless --cluster-exact is given: then the cluster ends with just the named\n"
                "nodes and --cluster-masters shards. Other shards are drained, other members\n"
                "removed, and replicas leave their master's host or zone where they can.\n",
        .example = THREE_NODES " --cluster-masters 3",
        .options = OPTIONS(OPTION("--cluster-masters <count>",
                                  "at least so many; else as many as the nodes allow"),
                           REPLICAS, THRESHOLD, ZONE, FEW_MASTERS, WAIT("the nodes"),
                           OPTION("--cluster-exact",
                                  "drains further shards, and removes members that are not named"),
                           UNREACHABLE, MOVING, PLAN, CLUSTER),
    },
    {
        .name = "add-node",
        .summary = "Adds empty nodes, as masters or as replicas",
        .text = "Adds empty nodes to the cluster of the last address: as masters without slots,\n"
                "or, with --cluster-slave, as replicas of a given master or of those that need\n"
                "one most. Given again, it goes on where it was interrupted.\n",
        .example = "10.0.0.4:6379 10.0.0.1:6379 --cluster-slave",
        .options = OPTIONS(
            OPTION("--cluster-slave", "as a replica"),
            OPTION("--cluster-master-id <id>",
                   "of this master; else of the one that needs it most"),
            OPTION("--cluster-force-role", "a node that is a member already may change its role"),
            ZONE, WAIT("the nodes to join"), PLAN, CLUSTER),
    },
    {
        .name = "del-node",
        .summary = "Removes a node, also a dead one",
        .text = "Removes a node, also a dead one. It must have no slots, unless --cluster-drain\n"
                "moves them away first. The others refuse to meet a removed node again for 60\n"
                "seconds.\n",
        .example = "10.0.0.1:6379 10.0.0.4:6379 --cluster-drain",
        .options = OPTIONS(
            OPTION("--cluster-ignore-missing", "it is fine if the node is gone already"),
            OPTION("--cluster-drain", "moves the node's slots away first"), MOVING, PLAN, CLUSTER),
    },
    {
        .name = "failover",
        .summary = "Lets a replica take over from its master",
        .text = "Lets a replica take over from its master, without losing a write, and waits\n"
                "for it. The id may be the master's: then its best replica does. It first\n"
                "waits until that replica is ready.\n",
        .example = "10.0.0.1:6379 10.0.0.4:6379",
        .options =
            OPTIONS(OPTION("--cluster-force", "without the master, which may lose its last writes"),
                    WAIT("the replica"), PLAN, CLUSTER),
    },
    {
        .name = "restart",
        .summary = "Restarts one node after the other, without an outage",
        .text = "Runs your command for each node, replicas first. A master hands over before\n"
                "its turn, and gets its role back. The next turn begins when the node is a new\n"
                "process and ready. After an interruption the same command goes on.\n"
                "The command gets DUNLIN_HOST, DUNLIN_PORT, DUNLIN_NODE_ID, DUNLIN_HOSTNAME,\n"
                "DUNLIN_MACHINE and DUNLIN_ZONE in its environment. DUNLIN_PORTS and\n"
                "DUNLIN_NODE_IDS list all nodes of the turn.\n",
        .example = "10.0.0.1:6379 --cluster-exec "
                   "'ssh \"$DUNLIN_HOST\" sudo systemctl restart \"dunlin@$DUNLIN_PORT\"'",
        .options = OPTIONS(
            OPTION("--cluster-exec <command>", "a shell runs it to restart a node or a host"),
            OPTION("--by node|host", "host: once for all nodes of a host, as for a reboot"),
            OPTION("--cluster-hosts <host,...>", "only the nodes on these hosts"),
            OPTION("--cluster-changed-users <user,...>", "the restart may remove or change these"),
            OPTION("--cluster-force", "also with disorder, unsaved users, or if a last copy stops"),
            OPTION("--cluster-wait <seconds>",
                   "how long a node may take to return; 3600, and 0 for ever"),
            OPTION("--cluster-resume", "also goes on with a run that is older than a day"),
            OPTION("--cluster-state-dir <folder>", "where the progress is kept; none: nowhere"),
            PLAN, CLUSTER),
    },
    {
        .group = "Move slots",
        .name = "rebalance",
        .summary = "Gives each master its share of slots, memory or load",
        .text = "Moves slots until each master has its share, by slots or by what they hold.\n"
                "Replicas stay where they are, unless --cluster-spread-replicas is given: each\n"
                "that moves loads all data anew. With --cluster-spread-primaries slots stay,\n"
                "unless --by, weights, empty masters or spread replicas are asked for too.\n",
        .example = "10.0.0.1:6379 --by memory --plan",
        .options =
            OPTIONS(OPTION("--by slots|keys|memory|bytes|ops", "what counts as load"),
                    OPTION("-i <seconds>", "how long bytes and ops are measured"),
                    OPTION("--cluster-weight <node1=w1...nodeN=wN>",
                           "shares: 2 gets twice as much as 1, and 0 nothing"),
                    OPTION("--cluster-use-empty-masters", "masters without slots get some, too"),
                    THRESHOLD, OPTION("--cluster-simulate", "shows the moves, moves nothing"),
                    OPTION("--cluster-spread-primaries",
                           "planned failovers even out masters over zones and hosts"),
                    OPTION("--cluster-spread-replicas",
                           "replicas change masters, to be on other hosts and zones"),
                    ZONE, WAIT("such a replica"), MOVING, SAVED_PLAN, PLAN, CLUSTER),
    },
    {
        .name = "reshard",
        .summary = "Moves a number of slots to one master",
        .text = "Moves a number of slots with their keys from some masters to one.\n",
        .example = "10.0.0.1:6379 --cluster-from all --cluster-to NODE_ID --cluster-slots 100",
        .options = OPTIONS(
            OPTION("--cluster-from <ids>", "the masters that give: ids divided by commas, or all"),
            OPTION("--cluster-to <id>", "the master that receives"),
            OPTION("--cluster-slots <count>", "how many slots"),
            OPTION("--cluster-plan-compat", "rounds as redis-cli does, which may move fewer slots"),
            MOVING, SAVED_PLAN, YES, PLAN, CLUSTER),
    },
    {
        .name = "drain",
        .summary = "Moves all slots away from some masters",
        .text = "Moves all slots of the nodes to the other masters. Nothing else moves.\n",
        .example = "10.0.0.1:6379 10.0.0.3:6379",
        .options = OPTIONS(MOVING, PLAN, CLUSTER),
    },
    {
        .group = "Inspect and repair",
        .name = "check",
        .summary = "Says what is wrong with a cluster",
        .text = "Shows the nodes and says whether they agree, whether slots are on their way,\n"
                "and whether each slot has an owner. Of a standby it says how far it is behind,\n"
                "and whether it has halted.\n",
        .example = "10.0.0.1:6379",
        .options = OPTIONS(
            OWNERS,
            OPTION("--cluster-check-extra", "more findings; they don't change the exit status"),
            OPTION("--cluster-replicas <count>", "among those: masters with fewer replicas; 1"),
            ZONE,
            OPTION("--cluster-wait <seconds>",
                   "how long to wait for an election to end; 10 at most"),
            CLUSTER),
    },
    {
        .name = "fix",
        .summary = "Repairs open, uncovered and disputed slots",
        .text = "Repairs what check finds. --plan shows each repair, its reason and its risk\n"
                "first.\n",
        .example = "10.0.0.1:6379 --plan",
        .options = OPTIONS(
            OWNERS, UNREACHABLE,
            OPTION("--cluster-yes", "with the next option: answers the questions with yes"),
            OPTION("--cluster-fix-coverage", "lets --cluster-yes cover slots that have no owner"),
            OPTION("--cluster-replace",
                   "overwrites a key that the slot's owner has with another value"),
            OPTION("--cluster-state-dir <folder>", "where it saves keys that are overwritten"),
            MIGRATE, PLAN, CLUSTER),
    },
    {
        .name = "wait",
        .summary = "Waits until the cluster is in order",
        .text = "Waits until the cluster serves, and every node is there and ready to take\n"
                "over. It says what it waits for. Remove a node that is gone with del-node.\n",
        .example = "10.0.0.1:6379 --cluster-wait 60",
        .options = OPTIONS(WAIT("that"), CLUSTER),
    },
    {
        .name = "info",
        .summary = "Shows the keys, slots and replicas of each master",
        .text = "Shows keys, slots and replicas of each master.\n",
        .example = "10.0.0.1:6379",
        .options = OPTIONS(CLUSTER),
    },
    {
        .name = "nodes",
        .summary = "Lists the nodes",
        .text = "Lists the nodes: id, address, role, slots, epoch, state, zone.\n",
        .example = "10.0.0.1:6379",
        .options = OPTIONS(ZONE, CLUSTER),
    },
    {
        .name = "slots",
        .summary = "Lists the ranges of slots and their owners",
        .text = "Lists who has which slots. Fails when some have no owner.\n",
        .example = "10.0.0.1:6379",
        .options = OPTIONS(CLUSTER),
    },
    {
        .name = "slot",
        .summary = "Says in which slots keys lie",
        .text = "Says in which slots keys lie, without any connection. With -h or -p it asks\n"
                "that node for the owners, too.\n",
        .example = "user:1 '{user:1}.name'",
        .options = OPTIONS(JSON),
    },
    {
        .name = "diff",
        .summary = "Shows where the nodes disagree about slots",
        .text = "Says which node takes whom for the owner of which slots, where the owner sees\n"
                "it otherwise.\n",
        .example = "10.0.0.1:6379",
        .options = OPTIONS(CLUSTER),
    },
    {
        .name = "map",
        .summary = "Draws the slots, their owners and their load",
        .text = "Draws who has which slots, and how much is in them.\n",
        .example = "10.0.0.1:6379 --cluster-map-by memory",
        .options = OPTIONS(
            OPTION("--cluster-map-by slots|keys|memory|bytes|ops", "what the picture shades"),
            OPTION("--cluster-map-width <columns>", "the width of the picture"),
            OPTION("--cluster-map-rows <lines>", "its height"),
            OPTION("--svg <file>", "a file to draw into"), CLUSTER),
    },
    {
        .name = "top",
        .summary = "Shows the load of all nodes, live",
        .text = "Shows what the nodes do, again and again.\n",
        .example = "10.0.0.1:6379 -i 5",
        .options = OPTIONS(OPTION("-i <seconds>", "time between two tables"),
                           OPTION("--cluster-top-count <count>", "this many tables, then it ends"),
                           CLUSTER),
    },
    {
        .group = "Act on every node",
        .name = "call",
        .summary = "Runs a command",
        .text = "Runs a command on each node and shows all replies.\n",
        .example = "10.0.0.1:6379 DBSIZE --cluster-only-masters",
        .options = OPTIONS(OPTION("--cluster-only-masters", "asks masters only"),
                           OPTION("--cluster-only-replicas", "asks replicas only"), CLUSTER),
    },
    {
        .name = "config",
        .summary = "Gets or sets an option",
        .text = "get shows options and whether all nodes agree about them; set changes them on\n"
                "all nodes, until they restart.\n",
        .example = "10.0.0.1:6379 set maxmemory 4gb",
        .options = OPTIONS(CLUSTER),
    },
    {
        .name = "set-timeout",
        .summary = "Sets and saves cluster-node-timeout",
        .text = "Sets cluster-node-timeout on all nodes and in their configuration files.\n",
        .example = "10.0.0.1:6379 5000",
        .options = OPTIONS(PLAN, CLUSTER),
    },
    {
        .group = "Back up, and move data in",
        .name = "backup",
        .summary = "Writes the data of all masters into a folder",
        .text = "Writes an RDB file of each master and a description of the cluster into a\n"
                "folder, as one set, with the shared users and options. Given again, it goes on\n"
                "where it was interrupted.\n",
        .example = "10.0.0.1:6379 /backups/today",
        .options = OPTIONS(
            OPTION("--cluster-pause <ms>", "stops writes so long at most, for files of one moment"),
            SHARED,
            OPTION("--cluster-local-users", "without shared state, saves the users of one node"),
            OPTION("--cluster-no-note", "leaves CLUSTER NOTEBACKUP to the caller"), PLAN, CLUSTER),
    },
    {
        .name = "verify-backup",
        .summary = "Checks such a folder",
        .text = "Reads the folder of a backup and names the slots whose keys it lacks. Needs no\n"
                "cluster. In an archive it checks every file.\n",
        .example = "/backups/today",
        .options = OPTIONS(SHARED, JSON),
    },
    {
        .name = "restore",
        .summary = "Loads such a folder into a cluster of any size",
        .text = "Puts the folder of a backup into a cluster of any size, or makes fresh nodes\n"
                "the cluster that it was. Given again, it goes on where it was interrupted.\n"
                "From an archive it restores the moment of --at or --before, also into one\n"
                "server. That needs dunlin-server and the memory of one shard on this machine,\n"
                "and room for a backup in TMPDIR.\n",
        .example = "10.0.0.1:6379 /backups/today",
        .options =
            OPTIONS(OPTION("--at <time>",
                           "an archive's moment: 2027-01-31T14:05:00Z, Unix seconds, or latest"),
                    OPTION("--before <event>", "the moment before an event that history lists"),
                    OPTION("--cluster-restore-mode load|seed",
                           "load: into any cluster; seed: into fresh nodes, as it was"),
                    ON_CONFLICT, SKIPPED_FILE,
                    OPTION("--cluster-restore-slots <ranges>",
                           "only keys of these slots, as in 0-5460,7000"),
                    OPTION("--cluster-restore-partial",
                           "restores what is left of a backup that lacks slots"),
                    OPTION("--cluster-keep-users", "only adds users, and changes none that exist"),
                    OPTION("--cluster-start-sharing",
                           "switches cluster-shared-state on if the backup needs it"),
                    SHARED, FROM_DB, MATCH, YES, PLAN, CLUSTER),
    },
    {
        .name = "archive",
        .summary = "Records all writes in a folder, so that any moment can be restored",
        .text = "Writes snapshots and all writes of a cluster or of one server into a folder,\n"
                "until it is stopped. Given again, it goes on where it was. It must reach each\n"
                "node. The address may also be a sentinel's, or several divided by commas.\n",
        .example = "10.0.0.1:6379 /backups/archive",
        .options = OPTIONS(
            OPTION("--cluster-keep <age>",
                   "how long a moment stays restorable, in s, m, h or d; 7d"),
            OPTION("--cluster-base-every <age>", "the longest time between two snapshots; 1d"),
            OPTION("--cluster-copy-command <command>", "a shell runs it after new files"),
            OPTION("--cluster-copy-timeout <age>", "ends a copy command that takes longer; 10m"),
            OPTION("--cluster-compression <mode>",
                   "yes or no, for the links to the nodes; auto: as their repl-compression"),
            SENTINELS, JSON, ADDRESS_MAP),
    },
    {
        .name = "history",
        .summary = "Lists an archive's restorable times, flushes and bursts of deletions",
        .text = "Lists the times that an archive can restore, its gaps, and its events: flushes\n"
                "and bursts of deletions. An event's first word is for restore --before. Needs\n"
                "no cluster.\n",
        .example = "/backups/archive --cluster-match 'user:42:*'",
        .options = OPTIONS(
            OPTION("--since <time>",
                   "only from then on: a time as for --at, or an age such as 10m"),
            OPTION("--until <time>", "only up to then"),
            OPTION("--cluster-snapshot-sizes-only",
                   "does not read snapshots, so it misses damage inside them"),
            OPTION("--cluster-match <pattern>", "also lists the writes to keys of this pattern"),
            JSON),
    },
    {
        .name = "import",
        .summary = "Takes the keys of a server, a cluster or an RDB file, once",
        .text = "Takes the keys of a server, of another cluster or of an RDB file. They leave\n"
                "the server, unless --cluster-copy is given. Given again, it goes on where it\n"
                "was interrupted.\n",
        .example = "10.0.0.1:6379 --cluster-from 10.0.0.9:6379 --cluster-copy",
        .options =
            OPTIONS(OPTION("--cluster-from <host:port or file>", "the source"), SOURCE_LOGIN,
                    OPTION("--cluster-from-plain",
                           "with --tls and --cluster-copy: the source is not encrypted"),
                    OPTION("--cluster-copy", "the source keeps its keys"),
                    OPTION("--cluster-replace", "overwrites keys that the cluster has already"),
                    ON_CONFLICT, SKIPPED_FILE, FROM_DB, MATCH, MIGRATE, YES, PLAN, CLUSTER),
    },
    {
        .name = "compare",
        .summary = "Names the keys that differ between two deployments",
        .text = "Compares all keys, values and deadlines with those of --cluster-from. Each\n"
                "side is a cluster, one server, or a sentinel's group. Both may be in use: it\n"
                "looks again at a key that differs.\n",
        .example = "10.0.0.1:6379 --cluster-from 10.0.0.9:6379 --cluster-rate 10000",
        .options = OPTIONS(OPTION("--cluster-rate <keys or size>",
                                  "reads at most so much a second: 10000 keys, or 50mb"),
                           MATCH, FROM_DB, WAIT("a lost server"),
                           OPTION("--cluster-master-name <name>",
                                  "the target's group, if its sentinel watches several"),
                           ANY_SOURCE, JSON, ADDRESS_MAP),
    },
    {
        .group = "Keep a standby",
        .name = "follow",
        .summary = "Copies another deployment into this cluster, and keeps it current",
        .text = "Makes this cluster a standby of --cluster-from: copies all keys, and then\n"
                "follows until it is stopped. Given again, it goes on where it was. It must\n"
                "reach each node of the source. The source is a cluster, one server, or a\n"
                "sentinel. It halts if the source loses data.\n",
        .example = "10.0.0.4:6379 --cluster-from 10.0.0.1:6379",
        .options = OPTIONS(
            ANY_SOURCE,
            OPTION("--cluster-buffer <size>", "of the stream that is kept for each shard; 256mb"),
            OPTION("--cluster-compression <mode>",
                   "yes or no, for the links to this cluster; auto: as its repl-compression"),
            OPTION("--cluster-from-compression <mode>",
                   "yes, no or auto, for the links to the source"),
            OPTION("--cluster-keep-users", "leaves the standby's users as they are"),
            OPTION("--cluster-accept-loss",
                   "for a cache: never halts, but follows a source that has lost data"),
            OPTION("--cluster-replace",
                   "deletes all data of a target that has its own; asks at a terminal"),
            YES, PLAN, JSON, ADDRESS_MAP),
    },
    {
        .name = "switchover",
        .summary = "Exchanges the roles of a standby and its source, and loses nothing",
        .text = "Lets this standby take over from its source without losing a write. The source\n"
                "becomes the standby. The follower must be running. A standby that is too far\n"
                "behind or too small is refused before any write is stopped.\n",
        .example = "10.0.0.4:6379",
        .options = OPTIONS(OPTION("--cluster-ignore-memory",
                                  "also if the standby has more data than its maxmemory"),
                           WAIT("the outcome"), PLAN, JSON, ADDRESS_MAP),
    },
    {
        .name = "promote",
        .summary = "Lets a standby take writes, and ends its link",
        .text = "Lets this standby take writes, and ends its link for good. Says up to which\n"
                "time the data is complete. For a source that is gone, or that is no Dunlin\n"
                "cluster.\n",
        .example = "10.0.0.4:6379",
        .options = OPTIONS(OPTION("--cluster-force", "also if slots lack a whole copy"),
                           WAIT("copies that are being installed"), PLAN, JSON, ADDRESS_MAP),
    },
    {
        .name = "accept-loss",
        .summary = "Ends a halt: the standby takes the source's state",
        .text = "Ends the halt of this standby: its follower then overwrites the halted slots\n"
                "with what the source has now.\n",
        .example = "10.0.0.4:6379",
        .options = OPTIONS(PLAN, JSON, ADDRESS_MAP),
    },
    {
        .name = "copy-back",
        .summary = "Ends a halt: the source gets the standby's keys",
        .text = "Ends the halt of this standby: writes the keys of the halted slots to\n"
                "--cluster-from. Changes nothing if one has another value there, unless\n"
                "--cluster-restore-on-conflict says which counts.\n",
        .example = "10.0.0.4:6379 --cluster-from 10.0.0.1:6379",
        .options = OPTIONS(ANY_SOURCE, ON_CONFLICT, PLAN, JSON, ADDRESS_MAP),
    },
    {
        .group = "Roll out a change of the deployment",
        .name = "prepare",
        .summary = "Checks a change before the nodes restart with it",
        .text = "Checks a change before the named nodes restart with it, from the last to the\n"
                "first. Refuses a configuration that does not start or can't roll, too little\n"
                "memory, and the restart of a shard's last copy. Then it empties and removes\n"
                "the members that are not named.\n",
        .example = THREE_NODES " --cluster-masters 3 --cluster-config new.conf",
        .options = OPTIONS(
            SHAPE, OPTION("--cluster-config <file>", "the nodes' new configuration file"),
            OPTION("--cluster-memory-limit <bytes>", "the new limit of each node's container"),
            OPTION("--cluster-deployed <nodes>", "how many nodes there are before the change"),
            OPTION("--cluster-revision <text>",
                   "nodes that announce this deployment do not restart"),
            OPTION("--cluster-placement <text>",
                   "unless they announce this text, nodes may get other machines"),
            OPTION("--cluster-runtime <text>",
                   "unless they announce this text, nodes are started in another way"),
            OPTION("--cluster-force", "goes on despite the checks"), MOVING, PLAN, CLUSTER),
    },
    {
        .name = "reshape",
        .summary = "Gives the cluster its shape after the change",
        .text = "Waits until the nodes have formed a cluster, then works as ensure\n"
                "--cluster-exact. An older run of prepare or reshape ends first.\n",
        .example = THREE_NODES " --cluster-masters 3",
        .options = OPTIONS(SHAPE, MOVING, PLAN, CLUSTER),
    },
    {
        .name = "set-access",
        .summary = "Applies new passwords, users and secrets to running nodes",
        .text = "Gives the running nodes the requirepass, masteruser, masterauth, users and\n"
                "cluster-secret of a file, in an order that keeps them connected, and checks the\n"
                "result. Name all nodes. Given again, it completes the change.\n",
        .example = THREE_NODES " --cluster-config new.conf",
        .options = OPTIONS(OPTION("--cluster-config <file>", "the nodes' new configuration file"),
                           OPTION("--cluster-former-config <file>",
                                  "its passwords are tried, and its other users deleted"),
                           JSON, ADDRESS_MAP),
    },
    {
        .group = "Help",
        .name = "help",
        .summary = "Explains a verb, as does --cluster VERB --help",
        .text = "Lists the verbs, or explains one.\n",
        .example = "rebalance",
        .options = (const struct verb_option[]){{NULL, NULL}},
    },
    {.name = NULL},
};

const struct verb_help *verb_help_find(const char *name) {
    const struct verb_help *help = verb_helps;
    while (help->name != NULL && strcmp(help->name, name) != 0)
        help++;
    return help->name != NULL ? help : NULL;
}
