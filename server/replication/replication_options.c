#include <stdio.h>
#include <string.h>

#include "server/base/compiler.h"
#include "server/base/number.h"
#include "server/config/bytes_option.h"
#include "server/replication/link_compression.h"
#include "server/replication/replication.h"

/* -- replicaof -- */

static bool parse_target(void *out, const struct option_input *input, struct buffer *error) {
    struct replication_target *target = out;
    if (input->word_count == 1 && input->words[0].len == 0) return true;
    if (input->word_count != 2) {
        buffer_append_text(error, "wrong number of arguments");
        return false;
    }
    if (bytes_equal_text_nocase(input->words[0], "no") &&
        bytes_equal_text_nocase(input->words[1], "one"))
        return true;
    uint64_t port = 0;
    if (!number_parse_u64(input->words[1], &port) || port > UINT16_MAX) {
        buffer_append_text(error, "Invalid master port");
        return false;
    }
    if (input->words[0].len == 0 || input->words[0].len >= sizeof(target->host)) {
        buffer_append_text(error, "Invalid master host");
        return false;
    }
    bytes_to_text(input->words[0], target->host, sizeof(target->host));
    target->port = (uint16_t)port;
    return true;
}

static void format_target(const void *field, struct buffer *out) {
    const struct replication_target *target = field;
    if (target->host[0] != '\0') buffer_append_format(out, "%s %u", target->host, target->port);
}

static bool format_target_line(const void *field, size_t index, struct buffer *out) {
    const struct replication_target *target = field;
    if (index > 0 || target->host[0] == '\0') return false;
    format_target(field, out);
    return true;
}

static const struct option_ops target_ops = {
    .parse = parse_target,
    .format = format_target,
    .format_line = format_target_line,
};

static const struct option_choice diskless_load_choices[] = {
    {"disabled", DISKLESS_LOAD_DISABLED}, {"on-empty-db", DISKLESS_LOAD_ON_EMPTY},
    {"swapdb", DISKLESS_LOAD_SWAP},       {"flush-before-load", DISKLESS_LOAD_FLUSH},
    {"flushdb", DISKLESS_LOAD_FLUSH},     {NULL, 0},
};

static const struct option_choice error_behavior_choices[] = {
    {"ignore", ERROR_BEHAVIOR_IGNORE},
    {"panic", ERROR_BEHAVIOR_PANIC},
    {"panic-on-replicas", ERROR_BEHAVIOR_PANIC_ON_REPLICAS},
    {"resync", ERROR_BEHAVIOR_RESYNC},
    {NULL, 0},
};

/* -- rows -- */

const struct option replication_option_rows[] = {
    {
        .name = "replicaof",
        .alias = "slaveof",
        .field = OPTION_SPECIAL(struct replication_options, target),
        .ops = &target_ops,
        .multi_word = true,
        .doc = "Host and port of the primary that this server replicates. If it is empty or `no "
               "one`, this server is a primary.",
    },
    {
        .name = "masteruser",
        .alias = "primaryuser",
        .field = OPTION_STRING(struct replication_options, primary_user),
        .live = true,
        .secret = true,
        .doc = "User name for authenticating to the primary. If empty, the default user is used.",
    },
    {
        .name = "masterauth",
        .alias = "primaryauth",
        .field = OPTION_SPECIAL(struct replication_options, primary_auth),
        .ops = &bytes_option_ops,
        .live = true,
        .secret = true,
        .doc = "Password for authenticating to the primary. Set it on every node that may become a "
               "replica.",
    },
    {
        .name = "replica-serve-stale-data",
        .alias = "slave-serve-stale-data",
        .field = OPTION_BOOL(struct replication_options, serves_stale_data),
        .range = {.initial = 1},
        .live = true,
        .doc = "Whether a replica that is disconnected from its primary keeps serving its possibly "
               "stale data. With no, it replies with an error.",
    },
    {
        .name = "replica-read-only",
        .alias = "slave-read-only",
        .field = OPTION_BOOL(struct replication_options, is_read_only),
        .range = {.initial = 1},
        .live = true,
        .doc = "Reject writes from clients on a replica. With no they are accepted, but the next "
               "synchronisation discards them.",
    },
    {
        .name = "repl-diskless-sync",
        .field = OPTION_BOOL(struct replication_options, is_diskless_sync),
        .range = {.initial = 1},
        .live = true,
        .doc = "Stream the snapshot of a full synchronisation directly to replicas. With no, it is "
               "written to a file first.",
    },
    {
        .name = "repl-diskless-sync-delay",
        .field = OPTION_SECONDS(struct replication_options, diskless_delay_s),
        .range = {.initial = 5, .min = 0, .max = INT32_MAX},
        .live = true,
        .doc = "Seconds to wait for more replicas before a full synchronisation starts, so that "
               "they can share one snapshot. There is no delay while writes are rejected for lack "
               "of replicas (min-replicas-to-ack, min-replicas-to-write), unless the primary "
               "started empty. In a cluster there is also no delay once all known replicas of the "
               "node are connected.",
    },
    {
        .name = "repl-diskless-sync-max-replicas",
        .field = OPTION_UINT(struct replication_options, diskless_max_replicas),
        .range = {.initial = 0, .min = 0, .max = INT32_MAX},
        .live = true,
        .doc = "Start a full synchronisation before repl-diskless-sync-delay has passed once this "
               "many replicas are waiting. With 0, the whole delay applies.",
    },
    {
        .name = "repl-diskless-load",
        .field = OPTION_ENUM(struct replication_options, diskless_load),
        .choices = diskless_load_choices,
        .live = true,
        .doc = "How a replica loads the snapshot of a full synchronisation. disabled writes it to "
               "a file first. The other values load it directly from the connection. on-empty-db "
               "does so only if the replica has no data. swapdb serves the old data until the new "
               "data is complete, but deletes it early if both do not fit into the memory limit. "
               "flush-before-load, which Redis calls flushdb, deletes the old data first.",
    },
    {
        .name = "dual-channel-replication-enabled",
        .field = OPTION_BOOL(struct replication_options, uses_dual_channel),
        .live = true,
        .doc = "When the primary or replica is Valkey, send the snapshot of a full synchronisation "
               "over a second connection while the replica buffers the replication stream. Valkey "
               "needs the same setting. Dunlin nodes always do this with each other.",
    },
    {
        .name = "redis-replicas-have-modules",
        .field = OPTION_BOOL(struct replication_options, redis_has_modules),
        .live = true,
        .doc = "Whether the replicas that run Redis have the JSON, probabilistic, time series and "
               "search modules; check with MODULE LIST. With no, Redis replicas are rejected while "
               "such data exists. With yes, a replica that lacks a module misses its writes, and "
               "exits at its next full synchronisation.",
    },
    {
        .name = "repl-rdb-channel",
        .field = OPTION_BOOL(struct replication_options, uses_rdb_channel),
        .range = {.initial = 1},
        .live = true,
        .doc =
            "When the primary or replica is Redis 8, send the snapshot of a full synchronisation "
            "over a second connection while the replica buffers the replication stream.",
    },
    {
        .name = "replica-full-sync-buffer-limit",
        .field = OPTION_MEMORY(struct replication_options, sync_buffer_limit),
        .range = {.initial = 0, .min = 0, .max = INT64_MAX},
        .live = true,
        .doc = "Memory in which a replica buffers the replication stream during a full "
               "synchronisation; the rest spills to a temporary file in dir. 0 means the hard "
               "client-output-buffer-limit for replicas, or 256 MB if there is none. It never "
               "exceeds 1/32 of the memory of the container or machine.",
    },
    {
        .name = "propagation-error-behavior",
        .field = OPTION_ENUM(struct replication_options, error_behavior),
        .choices = error_behavior_choices,
        .range = {.initial = ERROR_BEHAVIOR_RESYNC},
        .takes_unset = true,
        .live = true,
        .doc = "What a replica does when a command from its primary fails. resync starts a full "
               "synchronisation. ignore continues, although the data may have diverged. panic and "
               "panic-on-replicas exit. A command with invalid arguments in the append-only file "
               "aborts startup, except with ignore; with panic, any command that fails there does.",
    },
    {
        .name = "replica-ignore-disk-write-errors",
        .field = OPTION_BOOL(struct replication_options, ignores_disk_errors),
        .range = {.initial = 1},
        .takes_unset = true,
        .live = true,
        .doc = "What a replica does when it cannot write to its disk. With yes it logs the error "
               "and continues; with no it exits.",
    },
    {
        .name = "repl-compression",
        .field = OPTION_STRING(struct replication_options, compression),
        .initial_text = "no",
        .check = link_compression_check_option,
        .live = true,
        .doc =
            "Compress replication traffic with zstd. This applies between Dunlin nodes that both "
            "enable it, and to this node's connections with a follower or an archiver. no or 0 "
            "disables it. yes, zstd and lz4 select level 1. A number from 1 to 22 selects that "
            "level, capped at 9. After a change, the links reconnect and resume from the backlog.",
    },
    {
        .name = "repl-disable-tcp-nodelay",
        .field = OPTION_BOOL(struct replication_options, gathers_writes),
        .live = true,
        .doc = "Send fewer and larger packets to replicas, with a delay of up to 40 ms. Applies "
               "to new connections.",
    },
    {
        .name = "rdb-del-sync-files",
        .field = OPTION_BOOL(struct replication_options, removes_sync_files),
        .live = true,
        .doc = "Delete RDB files that were created for replication, if persistence is disabled. A "
               "replica in a cluster always does so.",
    },
    {
        .name = "repl-ping-replica-period",
        .alias = "repl-ping-slave-period",
        .field = OPTION_SECONDS(struct replication_options, ping_period_s),
        .range = {.initial = 10, .min = 1, .max = INT32_MAX},
        .live = true,
        .doc = "Interval in seconds of the pings that a primary sends to its replicas.",
    },
    {
        .name = "repl-timeout",
        .field = OPTION_SECONDS(struct replication_options, timeout_s),
        .range = {.initial = 60, .min = 1, .max = INT32_MAX},
        .live = true,
        .doc = "Seconds without traffic after which a primary or a replica closes the replication "
               "link. Must be greater than repl-ping-replica-period.",
    },
    {
        .name = "repl-backlog-size",
        .field = OPTION_MEMORY(struct replication_options, backlog_size),
        .range = {.initial = 10 << 20, .min = 1, .max = INT64_MAX, .least = 16 << 10},
        .acts_once_set = true,
        .live = true,
        .doc = "Size of the replication backlog, in which a primary keeps recent changes. A "
               "replica that reconnects and is missing no more than this resumes with a partial "
               "synchronisation; otherwise it needs a full one. The minimum is 16 KB. While it is "
               "unset, the size is 10 MB, or 1/128 of maxmemory (or of the data, without "
               "maxmemory) if that is more.",
    },
    {
        .name = "repl-throttling-enabled",
        .field = OPTION_BOOL(struct replication_options, slows_writers),
        .range = {.initial = 1},
        .live = true,
        .doc = "Throttle writers, down to a quarter of the time, when a replica is making progress "
               "but is close to its buffer limit. With no, such a replica is disconnected sooner "
               "and may need a full synchronisation.",
    },
    {
        .name = "repl-backlog-ttl",
        .field = OPTION_SECONDS(struct replication_options, backlog_ttl_s),
        .range = {.initial = 3600, .min = 0, .max = INT64_MAX},
        .live = true,
        .doc = "Seconds without any replica after which the replication backlog is freed. With 0 "
               "it is never freed.",
    },
    {
        .name = "replica-priority",
        .alias = "slave-priority",
        .field = OPTION_UINT(struct replication_options, priority),
        .range = {.initial = 100, .min = 0, .max = INT32_MAX},
        .live = true,
        .doc = "Failover priority under Sentinel, which promotes the replica with the lowest "
               "number. A replica with 0 is never promoted.",
    },
    {
        .name = "replica-announced",
        .field = OPTION_BOOL(struct replication_options, is_announced),
        .range = {.initial = 1},
        .live = true,
        .doc = "Whether Sentinel shows this replica to clients.",
    },
    {
        .name = "replica-announce-ip",
        .alias = "slave-announce-ip",
        .field = OPTION_STRING(struct replication_options, announce_ip),
        .live = true,
        .doc = "Address that a replica reports to its primary, in place of the source address of "
               "its connection.",
    },
    {
        .name = "replica-announce-port",
        .alias = "slave-announce-port",
        .field = OPTION_UINT(struct replication_options, announce_port),
        .range = {.initial = 0, .min = 0, .max = 65535},
        .live = true,
        .doc = "Port that a replica reports to its primary. With 0, it reports the port that it "
               "listens on.",
    },
    {
        .name = "min-replicas-to-write",
        .alias = "min-slaves-to-write",
        .field = OPTION_UINT(struct replication_options, min_replicas),
        .range = {.initial = 0, .min = 0, .max = INT32_MAX},
        .live = true,
        .doc = "Reject writes unless at least this many replicas are connected and within "
               "min-replicas-max-lag. 0 disables the check.",
    },
    {
        .name = "min-replicas-max-lag",
        .alias = "min-slaves-max-lag",
        .field = OPTION_SECONDS(struct replication_options, min_replicas_max_lag_s),
        .range = {.initial = 10, .min = 0, .max = INT32_MAX},
        .live = true,
        .doc = "A replica counts for min-replicas-to-write and min-replicas-to-ack if it has sent "
               "an acknowledgement within this many seconds.",
    },
    {
        .name = "confirm-writes",
        .field = OPTION_BOOL(struct replication_options, confirms_writes),
        .live = true,
        .doc = "Enable synchronous replication in a cluster. A write is confirmed to the client "
               "only after all in-sync replicas of the shard have acknowledged it, however few "
               "they are, and only those replicas can be promoted. A failover therefore loses no "
               "confirmed write, and no read is stale. Set it on all nodes.",
    },
    {
        .name = "min-replicas-to-ack",
        .field = OPTION_UINT(struct replication_options, acks_wanted),
        .range = {.initial = 0, .min = 0, .max = ACK_REPLICAS_MAX},
        .live = true,
        .doc =
            "Synchronous replication with a fixed quorum: a write is confirmed to the client only "
            "after this many replicas have acknowledged it. With 0, it is confirmed immediately. "
            "Writes are rejected while there are fewer replicas. In a cluster, a failover then "
            "loses no confirmed write. Under Sentinel that holds only if this is the total number "
            "of replicas, and reads may return unconfirmed writes while replicas are missing. A "
            "connection can choose its own number with CLIENT DURABILITY.",
    },
    {
        .name = "min-replicas-to-ack-timeout",
        .field = OPTION_MS(struct replication_options, acks_timeout_ms),
        .range = {.initial = 10000, .min = 0, .max = INT32_MAX},
        .live = true,
        .doc = "Milliseconds that a reply waits for the acknowledgements of min-replicas-to-ack. "
               "After that, the client receives an error and is disconnected, because it is "
               "unknown whether the write is durable. With 0, the reply waits indefinitely. In a "
               "cluster, a reply waits for the in-sync replicas for at least cluster-node-timeout "
               "plus five seconds.",
    },
    {
        .name = "lost-found-limit",
        .field = OPTION_MEMORY(struct replication_options, lost_found_limit),
        .range = {.initial = 1 << 30, .min = 0, .max = INT64_MAX},
        .acts_once_set = true,
        .live = true,
        .doc =
            "Size limit of the lost+found/ directory in dir, where a server saves what may be the "
            "newest copy of some data before it discards that copy. Old files are deleted "
            "to make space, also when the disk is nearly full. With 0, such data is discarded. "
            "While it is unset, a server without persistence saves no keys there, and the limit of "
            "any other is 1 GB, or twice maxmemory (or the peak size of the data, without "
            "maxmemory) if that is more.",
    },
};
const uint32_t replication_option_count = ARRAY_COUNT(replication_option_rows);
