#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/log.h"
#include "server/base/words.h"
#include "server/config/paths.h"
#include "server/dispatch/execution/offload.h"
#include "server/dispatch/module.h"
#include "server/dispatch/session/tracking.h"
#include "server/net/clients/client_internal.h"
#include "server/net/io/ring.h"
#include "server/net/network_internal.h"

/* -- maxclients -- */

/* Each address may have a plain and a TLS port, the bus's port and the metrics port. */
static uint32_t count_listeners(const struct network_options *options) {
    enum { PORTS = 4, UNIX_SOCKETS = 1 };
    struct words addresses = {0};
    bool is_valid = words_split(&addresses, bytes_of_text(options->bind), BIND_MAX) == STATUS_OK;
    uint32_t count = is_valid ? (uint32_t)addresses.count : 0;
    words_deinit(&addresses);
    return count * PORTS + UNIX_SOCKETS;
}

static bool adjust_client_limit(struct network_options *options, struct descriptor_plan *plan,
                                struct start_error *error) {
    descriptor_plan_init(plan, options->worker_threads.count, count_listeners(options));
    uint64_t possible = descriptor_plan_fit(plan, options->max_clients);
    if (possible == options->max_clients) return true;
    if (possible == 0) {
        snprintf(error->text, sizeof(error->text),
                 "The system allows too few open files: the server needs %llu besides those of "
                 "clients. Raise 'ulimit -n' or lower worker-threads.",
                 (unsigned long long)plan->fixed);
        return false;
    }
    options->max_clients = possible;
    log_warning(
        "The system allows too few open files, so maxclients is %llu. Raise 'ulimit -n' for "
        "more.",
        (unsigned long long)possible);
    return true;
}

static bool allows_client_limit(struct network *network, struct config_change *change) {
    const struct network_options *options = network->options;
    if (!config_change_has(change, "maxclients")) return true;
    uint64_t possible = descriptor_plan_fit(&network->descriptors, options->max_clients);
    return possible == options->max_clients ||
           config_change_refuse(change, "maxclients",
                                "The operating system is not able to handle the specified number "
                                "of clients, try with %llu",
                                (unsigned long long)possible);
}

/* Parses priority-subnets into `out`. False: the reserve would lock all other clients out. */
static bool read_reserve(const struct network_options *options, struct subnets *out,
                         struct start_error *error) {
    struct buffer reason = {0};
    bool is_parsed = subnets_parse(options->priority_subnets, out, &reason);
    ASSERT(is_parsed); // The option's check has accepted the text.
    if (out->count == 0 || options->reserved_clients < options->max_clients) return true;
    snprintf(error->text, sizeof(error->text),
             "maxclients-reserved must be less than maxclients, which is %llu",
             (unsigned long long)options->max_clients);
    return false;
}

static bool allows_reserve(const struct network_options *options, struct config_change *change) {
    struct subnets subnets;
    struct start_error error;
    return read_reserve(options, &subnets, &error) ||
           config_change_refuse(change, NULL, "%s", error.text);
}

static void apply_reserve(struct network *network) {
    struct start_error error;
    bool is_valid = read_reserve(network->options, &network->priority_subnets, &error);
    ASSERT(is_valid); // See allows_reserve.
}

/* -- io-uring -- */

static bool check_ring(const struct network_options *options, struct start_error *error) {
    int reason = options->ring_use == RING_ALWAYS ? ring_probe() : 0;
    if (reason == 0) return true;
    if (reason == ENOPKG) {
        snprintf(error->text, sizeof(error->text),
                 "This server was built without liburing. 'io-uring auto' works without it.");
        return false;
    }
    snprintf(error->text, sizeof(error->text),
             "The system refuses io_uring (%s). It needs Linux 6.1, and many containers forbid it. "
             "'io-uring auto' works without it.",
             strerror(reason));
    return false;
}

static bool allows_ring(const struct network_options *options, struct config_change *change) {
    struct start_error error;
    return !config_change_has(change, "io-uring") || check_ring(options, &error) ||
           config_change_refuse(change, "io-uring", "%s", error.text);
}

/* -- options -- */

static bool apply_certificates(struct command_modules *modules, struct config_change *change) {
    bool has_changed = false;
    for (uint32_t i = 0; i < tls_option_count; i++)
        has_changed |= config_change_has(change, tls_option_rows[i].name);
    return !has_changed || network_reload_certificates(modules->network) ||
           config_change_refuse(change, NULL,
                                "Unable to update TLS configuration. Check server logs.");
}

/* The first changed option that decides how the ports listen; NULL: none has changed. */
static const char *changed_port_option(const struct config_change *change) {
    static const char *const names[] = {"port", "tls-port", "tls-transition"};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if (config_change_has(change, names[i])) return names[i];
    }
    return NULL;
}

static bool apply_listening(struct command_modules *modules, struct config_change *change) {
    const char *port = changed_port_option(change);
    if (port == NULL && !config_change_has(change, "bind")) return true;
    bool is_rollback = config_change_is_rollback(change);
    const char *problem = network_find_port_problem(modules->network);
    if (problem != NULL) return config_change_refuse(change, port, "%s", problem);
    if (network_listen_anew(modules->network, is_rollback) || is_rollback) return true;
    return port != NULL
               ? config_change_refuse(change, port,
                                      "Unable to listen on this port. Check server logs.")
               : config_change_refuse(change, "bind", "Failed to bind to specified addresses.");
}

static bool check_change(void *context, struct config_change *change) {
    struct command_modules *modules = context;
    const struct network_options *settings = modules->settings.network;
    return allows_reserve(settings, change) && allows_client_limit(modules->network, change) &&
           allows_ring(settings, change);
}

static bool apply(void *context, struct config_change *change) {
    struct command_modules *modules = context;
    const struct network_options *settings = modules->settings.network;
    apply_reserve(modules->network);
    if (!apply_certificates(modules, change) || !apply_listening(modules, change)) return false;
    dispatcher_limit_tracking(modules->dispatcher, settings->tracking_max_keys);
    dispatcher_set_offload_threshold(modules->dispatcher, settings->offload_threshold_us);
    return true;
}

static void follow(struct command_modules *modules, const struct config_change *change) {
    struct network *network = modules->network;
    const struct tls_options *tls = &network->options->tls;
    network_limit_client_memory(network); // maxmemory-clients may be a percentage of maxmemory.
    if (change != NULL && config_change_has(change, "tls-port") && tls->port != 0 &&
        !tls->is_in_transition && (network->forwarding_port != 0 || network->external_port != 0))
        log_warning(
            "With a tls-port, cluster-forwarding-port and cluster-external-port accept only "
            "TLS. Set tls-transition yes while they have plain clients");
}

/* -- life -- */

static void prepare(struct command_modules *modules) {
    static const char *const paths[] = {
        "tls-cert-file",      "tls-key-file",     "tls-client-cert-file", "tls-client-key-file",
        "tls-dh-params-file", "tls-ca-cert-file", "tls-ca-cert-dir",
    };
    for (size_t i = 0; i < ARRAY_COUNT(paths); i++)
        config_mark_path(modules->config, paths[i]);
}

static bool create(struct command_modules *modules, struct start_error *error) {
    struct network_options *settings = modules->settings.network;
    struct descriptor_plan plan;
    struct subnets subnets;
    if (!check_ring(settings, error) || !adjust_client_limit(settings, &plan, error) ||
        !read_reserve(settings, &subnets, error))
        return false;
    modules->network = network_create(settings, modules);
    modules->network->descriptors = plan;
    modules->network->priority_subnets = subnets;
    modules->host = network_host(modules->network);
    dispatcher_limit_tracking(modules->dispatcher, settings->tracking_max_keys);
    dispatcher_set_offload_threshold(modules->dispatcher, settings->offload_threshold_us);
    network_limit_client_memory(modules->network);
    return true;
}

/* All other modules have ended their threads. */
static void stop(struct command_modules *modules) {
    if (modules->network != NULL) network_deliver_rest(modules->network);
}

static void destroy(struct command_modules *modules) {
    network_destroy(modules->network);
}

static const struct module_options options[] = {
    {
        .title = "Network and clients",
        .rows = network_option_rows,
        .count = &network_option_count,
        .settings = MODULE_SETTINGS(network),
        .check = check_change,
        .apply = apply,
    },
    {
        .title = "Encryption (TLS)",
        .rows = tls_option_rows,
        .count = &tls_option_count,
        .settings = MODULE_SETTINGS(network),
        .apply = apply,
    },
    {.rows = NULL},
};

static const struct module_metrics metrics[] = {
    {network_metrics, MODULE_STATE(network)},
    {scheduling_metrics, MODULE_STATE(network)},
    {.groups = NULL},
};

const struct module network_module = {
    .name = "network",
    .settings = MODULE_SETTINGS(network),
    .settings_size = sizeof(struct network_options),
    .options = options,
    .commands = (const struct command *const[]){connection_commands, NULL},
    .metrics = metrics,
    .prepare = prepare,
    .create = create,
    .stop = stop,
    .destroy = destroy,
    .follow = follow,
    .role_changed = promotion_note_role,
};
