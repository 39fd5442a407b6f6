/* The CLUSTER subcommands that change something: each is a command to the bus. */
#include "server/admin/cluster/commands_internal.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/cluster/answers.h"
#include "server/dispatch/catalog_hooks.h"
#include "server/dispatch/session/transaction.h"
#include "server/replication/replication.h"

static void run_plain(struct command_context *context, enum bus_command_type type) {
    if (!cluster_is_enabled(context)) return;
    cluster_run_command(context, &(struct bus_command){.type = type});
}

static void run_with_node(struct command_context *context, enum bus_command_type type) {
    if (!cluster_is_enabled(context)) return;
    cluster_run_command(context, &(struct bus_command){.type = type, .node = context->argv[2]});
}

/* -- membership -- */

void cluster_command_meet(struct command_context *context) {
    struct bus_command command = {.type = BUS_COMMAND_MEET, .ip = context->argv[2]};
    if (!cluster_is_enabled(context)) return;
    if (context->argc > 5) {
        context_arity_error(context);
        return;
    }
    if (!number_parse_i64(context->argv[3], &command.port)) {
        cluster_answer(context, BUS_BAD_PORT,
                       &(struct bus_result_args){.argument = context->argv[3]});
        return;
    }
    command.has_bus_port = context->argc == 5;
    if (command.has_bus_port && !number_parse_i64(context->argv[4], &command.bus_port)) {
        cluster_answer(context, BUS_BAD_BUS_PORT,
                       &(struct bus_result_args){.argument = context->argv[4]});
        return;
    }
    cluster_run_command(context, &command);
}

void cluster_command_forget(struct command_context *context) {
    run_with_node(context, BUS_COMMAND_FORGET);
}

void cluster_command_replicate(struct command_context *context) {
    if (context->argc == 3) {
        run_with_node(context, BUS_COMMAND_REPLICATE);
    } else if (context->argc == 4 && context_argument_is(context, 2, "NO") &&
               context_argument_is(context, 3, "ONE")) {
        run_plain(context, BUS_COMMAND_REPLICATE_NO_ONE);
    } else if (cluster_is_enabled(context)) {
        context_misuse_error(context);
    }
}

void cluster_command_set_config_epoch(struct command_context *context) {
    int64_t epoch = 0;
    if (!cluster_is_enabled(context)) return;
    if (!context_integer(context, 2, &epoch, NULL)) return;
    if (epoch < 0) {
        cluster_answer(context, BUS_BAD_EPOCH,
                       &(struct bus_result_args){.argument = context->argv[2]});
        return;
    }
    cluster_run_command(context, &(struct bus_command){.type = BUS_COMMAND_SET_CONFIG_EPOCH,
                                                       .epoch = (uint64_t)epoch});
}

void cluster_command_bumpepoch(struct command_context *context) {
    run_plain(context, BUS_COMMAND_BUMPEPOCH);
}

void cluster_command_saveconfig(struct command_context *context) {
    run_plain(context, BUS_COMMAND_SAVECONFIG);
}

/* FORCE REPLICAID id: the order of a primary that ends, for one of its replicas. */
static bool is_primary_order(const struct command_context *context) {
    return context->session->kind == SESSION_PRIMARY && context->argc == 5 &&
           context_argument_is(context, 2, "FORCE") && context_argument_is(context, 3, "REPLICAID");
}

static void obey_primary(struct command_context *context) {
    struct cluster *cluster = context_modules(context)->cluster;
    struct bus_node_view me;
    cluster_lock(cluster);
    bus_node_view_at(cluster->bus, 0, &me);
    cluster_unlock(cluster);
    if (!bytes_equal(context->argv[4], bytes_of(me.id.text, NODE_ID_LENGTH))) return;
    log_notice("The primary is shutting down and asks this replica to take over.");
    replication_renew_dump(context_modules(context)->replication);
    run_plain(context, BUS_COMMAND_FAILOVER_UNATTENDED);
}

void cluster_command_failover(struct command_context *context) {
    enum bus_command_type type = BUS_COMMAND_FAILOVER;
    if (!cluster_is_enabled(context)) return;
    if (is_primary_order(context)) {
        obey_primary(context);
        return;
    }
    if (context->argc > 3) {
        reply_syntax_error(context->reply);
        return;
    }
    if (context->argc == 3) {
        if (context_argument_is(context, 2, "FORCE")) {
            type = BUS_COMMAND_FAILOVER_FORCE;
        } else if (context_argument_is(context, 2, "TAKEOVER")) {
            type = BUS_COMMAND_FAILOVER_TAKEOVER;
        } else {
            reply_syntax_error(context->reply);
            return;
        }
    }
    run_plain(context, type);
}

void cluster_command_reset(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    struct cluster *cluster = context_modules(context)->cluster;
    bool redirects = context_argument_is(context, context->argc - 1, "REDIRECT");
    uint32_t argc = context->argc - redirects;
    bool is_hard = argc == 3 && context_argument_is(context, 2, "HARD");
    if (argc > 3 || (argc == 3 && !is_hard && !context_argument_is(context, 2, "SOFT"))) {
        reply_syntax_error(context->reply);
        return;
    }
    const struct bus_command command = {.type = is_hard ? BUS_COMMAND_RESET_HARD
                                                        : BUS_COMMAND_RESET_SOFT};
    struct applied_view others = {0};
    if (redirects) others = applied_view_copy_others(cluster);
    bool is_repeated = redirects && others.node_count == 0;
    if (cluster_run_command(context, &command) && !is_repeated) {
        routes_take_former(cluster, others);
        cluster_apply_within_command(context);
        context_modules(context)->catalog_hooks->reset(context);
    } else {
        applied_view_deinit(&others);
    }
}

void cluster_command_notebackup(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    atomic_store(&context_modules(context)->cluster->metrics.last_backup_s, context->now_ms / 1000);
    reply_ok(context->reply);
}

/* -- slots -- */

static void run_with_ranges(struct command_context *context, enum bus_command_type type,
                            const struct slot_range *ranges, size_t count) {
    struct bus_command command = {.type = type, .ranges = ranges, .range_count = count};
    command.may_add_later = type == BUS_COMMAND_DELSLOTS &&
                            (transaction_may_run_later(context, cluster_command_addslots) ||
                             transaction_may_run_later(context, cluster_command_addslotsrange));
    cluster_run_command(context, &command);
    answers_hold_arriving(context, &command);
}

static void run_with_slots(struct command_context *context, enum bus_command_type type) {
    if (!cluster_is_enabled(context)) return;
    size_t count = context->argc - 2;
    struct slot_range *ranges = mem_alloc(count * sizeof(*ranges));
    bool is_fine = true;
    for (size_t i = 0; is_fine && i < count; i++) {
        is_fine = cluster_parse_slot(context, (uint32_t)i + 2, &ranges[i].first);
        ranges[i].last = ranges[i].first;
    }
    if (is_fine) run_with_ranges(context, type, ranges, count);
    mem_free(ranges);
}

static void run_with_pairs(struct command_context *context, enum bus_command_type type) {
    if (!cluster_is_enabled(context)) return;
    if (context->argc % 2 == 1) {
        context_arity_error(context);
        return;
    }
    size_t count = (context->argc - 2) / 2;
    struct slot_range *ranges = mem_alloc(count * sizeof(*ranges));
    bool is_fine = true;
    for (size_t i = 0; is_fine && i < count; i++) {
        is_fine = cluster_parse_slot(context, (uint32_t)i * 2 + 2, &ranges[i].first) &&
                  cluster_parse_slot(context, (uint32_t)i * 2 + 3, &ranges[i].last);
        if (is_fine && ranges[i].first > ranges[i].last) {
            cluster_answer(context, BUS_BAD_RANGE, &(struct bus_result_args){.slots = ranges[i]});
            is_fine = false;
        }
    }
    if (is_fine) run_with_ranges(context, type, ranges, count);
    mem_free(ranges);
}

void cluster_command_addslots(struct command_context *context) {
    run_with_slots(context, BUS_COMMAND_ADDSLOTS);
}

void cluster_command_delslots(struct command_context *context) {
    run_with_slots(context, BUS_COMMAND_DELSLOTS);
}

void cluster_command_addslotsrange(struct command_context *context) {
    run_with_pairs(context, BUS_COMMAND_ADDSLOTS);
}

void cluster_command_delslotsrange(struct command_context *context) {
    run_with_pairs(context, BUS_COMMAND_DELSLOTS);
}

void cluster_command_flushslots(struct command_context *context) {
    run_plain(context, BUS_COMMAND_FLUSHSLOTS);
}

/* -- the connection's own -- */

void cluster_command_asking(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    context->session->is_asking = true;
    reply_ok(context->reply);
}

void cluster_command_readonly(struct command_context *context) {
    context->session->is_readonly = true;
    reply_ok(context->reply);
}

void cluster_command_readwrite(struct command_context *context) {
    context->session->is_readonly = false;
    reply_ok(context->reply);
}
