/* All modules of a server, for code that works on the server as a whole: the modules' own phases
 * (module.h), and commands such as CONFIG, INFO or CLUSTER. Commands on data need only context.h. */
#pragma once

#include "server/dispatch/context.h"

struct config;
struct network;
struct session_host;
struct replication;
struct pubsub;
struct acl;
struct audit_hooks;
struct audit_log;
struct audit_options;
struct cluster;
struct migrator;
struct snapshotter;
struct aof;
struct observer;
struct lifecycle;
struct scripts;
struct expiry;
struct eviction;
struct defrag;
struct command_context;
struct compressor;
struct data_type;
struct record;
struct compression_options;
struct background;
struct exclusive;
struct file_writer;
struct loop;
struct metrics;
struct module;
struct stored_data;
struct rename_options;
struct network_options;
struct lifecycle_options;
struct acl_options;
struct pubsub_options;
struct script_options;
struct snapshot_options;
struct aof_options;
struct replication_options;
struct cluster_options;
struct observe_options;
struct http_options;
struct admin_settings;
struct sentinel_file_options;
struct sentinel_node;
struct http;
struct forward;
struct forward_options;
struct fanout;
struct timeseries;
struct timeseries_options;
struct catalog;
struct catalog_hooks;
struct search;
struct search_options;
struct usage;
struct usage_options;

/* The values of each module's options; NULL: this server lacks the module. They change while
 * everything is parked. */
struct module_settings {
    struct data_type_options *types;
    struct rename_options *rename;
    struct network_options *network;
    struct lifecycle_options *lifecycle;
    struct acl_options *acl;
    struct audit_options *audit;
    struct pubsub_options *pubsub;
    struct script_options *script;
    struct snapshot_options *snapshot;
    struct compression_options *compression;
    struct aof_options *aof;
    struct replication_options *replication;
    struct cluster_options *cluster;
    struct forward_options *forward;
    struct timeseries_options *timeseries;
    struct search_options *search;
    struct observe_options *observe;
    struct usage_options *usage;
    struct http_options *http;
    struct admin_settings *admin;
    struct sentinel_file_options *sentinel;
};

/* The parts of a server, for its modules (module.h) and the handlers of their commands. Opaque
 * without a module's header. Set before clients are served; NULL: this server lacks the module. */
struct command_modules {
    const struct module *const *list; /* Ends with NULL. */
    struct module_settings settings;

    /* Every server has these. */
    int argc; /* The command line. */
    char **argv;
    struct config *config;
    struct metrics *metrics; /* What INFO prints. */
    struct command_table *commands;
    struct journal *journal;
    struct exclusive *exclusive;
    struct databases *databases;
    struct dispatcher *dispatcher;
    struct background *background;        /* Frees what nobody waits for. */
    struct file_writer *file_writer;      /* For CONFIG REWRITE and ACL SAVE. */
    struct loop *node_loop;               /* Of the node's thread, */
    struct dispatch_worker *node_worker;  /* which runs commands, too. */
    const struct data_type *const *types; /* By type code; NULL: it holds no data. */
    const char *background_cpus;          /* bio-cpulist */
    bool is_cluster;

    struct network *network;
    struct session_host *host; /* The network, as waiting/session_host.h has it. */
    struct lifecycle *lifecycle;
    struct acl *acl;
    struct audit_log *audit;
    const struct audit_hooks *audit_hooks;
    struct pubsub *pubsub;
    struct expiry *expiry;
    struct eviction *eviction;
    struct defrag *defrag;
    struct compressor *compressor;
    /* Called when a handler has returned, also inside EXEC or a script. NULL while it is off. */
    void (*after_handler)(struct command_context *context);
    /* Called after the effects of a command that has several keys, and has changed some. May be NULL. */
    void (*after_write_of_keys)(struct command_context *context);
    /* May compress a loaded value that is in no keyspace yet, and returns its record. Any thread, with
     * no slot locked. */
    struct record *(*compress_loaded)(struct compressor *compressor, const struct data_type *type,
                                      struct record *record);
    /* Compresses what replayed commands have stored, if the data is near its limit and has grown beyond
     * `above_bytes`. Returns the data's size afterwards, or 0 if it did nothing. `turn` is the
     * caller's; NULL when everything is parked. */
    size_t (*compress_replayed)(struct compressor *compressor, struct turn *turn,
                                size_t above_bytes);
    struct scripts *scripts;
    struct snapshotter *snapshotter;
    struct aof *aof;
    struct replication *replication;
    struct migrator *migrator;
    struct cluster *cluster; /* NULL outside cluster mode. */
    struct forward *forward; /* The same. */
    /* The handler of a forwarded SCAN, whose cursor covers the cluster. */
    void (*scan_cluster)(struct command_context *context);
    struct slot_span (*scan_cluster_slots)(struct command_context *context); /* Its find_slots. */
    struct fanout *fanout;
    struct timeseries *timeseries;
    struct catalog *catalog; /* The definitions of indexes. */
    const struct catalog_hooks *catalog_hooks;
    struct search *search;
    struct observer *observer;
    struct usage *usage; /* Reports of memory and time by key pattern. */
    struct http *http;   /* The port of probes and metrics. */
    struct stored_data *stored_data;
    struct sentinel_node *sentinel; /* NULL unless that is the server's mode. */
};

/* The mode of the server, as INFO and HELLO call it. */
static inline const char *modules_mode(const struct command_modules *modules) {
    if (modules->settings.sentinel != NULL) return "sentinel";
    return modules->is_cluster ? "cluster" : "standalone";
}

/* The server in which a command runs. */
const struct command_modules *context_modules(const struct command_context *context);
