/* CLUSTER SLOT-STATS: how many keys each slot of this shard has, how much it is used, and what its
 * commands have cost.
 *
 * Replies have the metrics that Valkey has: the number of keys, and with cluster-slot-stats-enabled
 * the costs. Memory, reads and writes are always known, too. They are shown to a client that orders
 * by them, and all metrics to one that says FULL.
 */
#include <stdlib.h>

#include "server/admin/cluster/commands_internal.h"
#include "server/base/mem.h"
#include "server/dispatch/stats/key_usage.h"
#include "server/dispatch/stats/slot_costs.h"

enum slot_metric {
    KEY_COUNT,
    MEMORY_BYTES,
    CPU_USEC,
    NETWORK_BYTES_IN,
    NETWORK_BYTES_OUT,
    READS,
    WRITES,
    METRIC_COUNT
};

static const char *const metric_names[METRIC_COUNT] = {
    "key-count",         "memory-bytes", "cpu-usec", "network-bytes-in",
    "network-bytes-out", "reads",        "writes",
};

#define METRIC_BIT(metric) (1u << (metric))
enum {
    COST_BITS = METRIC_BIT(CPU_USEC) | METRIC_BIT(NETWORK_BYTES_IN) | METRIC_BIT(NETWORK_BYTES_OUT),
    USE_BITS = METRIC_BIT(READS) | METRIC_BIT(WRITES),
    ALWAYS_BITS = METRIC_BIT(KEY_COUNT) | METRIC_BIT(MEMORY_BYTES) | USE_BITS,
};

struct slot_figures {
    uint16_t slot;
    uint64_t by_metric[METRIC_COUNT];
    uint64_t rank; /* The one to order by. */
};

struct slot_stats {
    struct command_context *context;
    uint32_t known; /* Bits of the metrics that there are, */
    uint32_t shown; /* and of those that the reply has. */
    uint32_t keys_to_measure;
    struct slot_figures *slots;
    size_t count;
};

/* -- memory -- */

enum {
    /* Keys that one command looks at to measure memory: a tenth of a second at the most. */
    MEASURED_KEYS_MAX = 1 << 20,
};

struct measurement {
    const struct databases *databases;
    uint64_t bytes;
};

static void measure_record(void *arg, struct record *record) {
    struct measurement *measurement = arg;
    measurement->bytes += record_memory_used(record) +
                          databases_type(measurement->databases, record)->memory_used(record);
}

/* Of a table with more keys than may be measured, a part of them stands for all. */
static uint64_t table_bytes(const struct slot_stats *stats, const struct table *table) {
    enum { AT_ONCE = 64 };
    const struct command_context *context = stats->context;
    struct measurement measurement = {.databases = context->databases};
    if (table->count <= stats->keys_to_measure) {
        table_walk(table, 0, 0, databases_hasher(context->databases), measure_record, &measurement);
        return measurement.bytes;
    }
    uint64_t measured = 0;
    while (measured < stats->keys_to_measure) {
        struct record *records[AT_ONCE];
        uint32_t count = table_sample(table, context->rng, false, records, AT_ONCE);
        for (uint32_t i = 0; i < count; i++)
            measure_record(&measurement, records[i]);
        measured += count;
    }
    return (uint64_t)((double)measurement.bytes / (double)measured * table->count);
}

static uint64_t slot_bytes(const struct slot_stats *stats, uint16_t slot) {
    struct databases *databases = stats->context->databases;
    uint64_t bytes = 0;
    if (databases_slot_keys(databases, slot) == 0) return 0;
    DATABASES_EACH (databases, db) {
        const struct keyspace *keyspace = databases_keyspace_if_any(databases, db, slot);
        if (keyspace_slot_count(keyspace, slot) > 0)
            bytes += table_bytes(stats, keyspace_table(keyspace, slot));
    }
    return bytes;
}

/* -- reading -- */

static struct slot_figures read_slot(const struct slot_stats *stats, uint16_t slot) {
    const struct command_context *context = stats->context;
    const struct dispatcher *dispatcher = context_modules(context)->dispatcher;
    struct slot_cost cost = {0};
    struct slot_uses uses = {0};
    if ((stats->shown & COST_BITS) != 0) slot_costs_read(dispatcher, slot, &cost);
    if ((stats->shown & USE_BITS) != 0) key_usage_read_slot(dispatcher, slot, &uses);
    bool has_memory = (stats->shown & METRIC_BIT(MEMORY_BYTES)) != 0;
    return (struct slot_figures){
        .slot = slot,
        .by_metric =
            {
                [KEY_COUNT] = databases_slot_keys(context->databases, slot),
                [MEMORY_BYTES] = has_memory ? slot_bytes(stats, slot) : 0,
                [CPU_USEC] = cost.cpu_us,
                [NETWORK_BYTES_IN] = cost.bytes_in,
                [NETWORK_BYTES_OUT] = cost.bytes_out,
                [READS] = uses.reads,
                [WRITES] = uses.writes,
            },
    };
}

/* Gathers the slots of my shard in this range. */
static void read_slots(struct slot_stats *stats, unsigned first, unsigned last) {
    const struct command_context *context = stats->context;
    stats->keys_to_measure = MEASURED_KEYS_MAX / (last - first + 1);
    stats->slots = mem_alloc((last - first + 1) * sizeof(*stats->slots));
    for (unsigned slot = first; slot <= last; slot++)
        if (cluster_has_slot(context->databases, (uint16_t)slot))
            stats->slots[stats->count++] = read_slot(stats, (uint16_t)slot);
}

static void reply_slots(const struct slot_stats *stats, size_t limit) {
    struct reply_writer *reply = stats->context->reply;
    size_t count = stats->count < limit ? stats->count : limit;
    size_t shown_count = (size_t)__builtin_popcount(stats->shown);
    struct bytes names[METRIC_COUNT];
    for (size_t metric = 0; metric < METRIC_COUNT; metric++)
        names[metric] = bytes_of_text(metric_names[metric]);
    reply_array(reply, count);
    for (size_t i = 0; i < count; i++) {
        reply_array(reply, 2);
        reply_integer(reply, stats->slots[i].slot);
        reply_map(reply, shown_count);
        for (uint32_t left = stats->shown; left != 0; left &= left - 1) {
            int metric = __builtin_ctz(left);
            reply_bulk(reply, names[metric]);
            reply_integer(reply, (int64_t)stats->slots[i].by_metric[metric]);
        }
    }
}

static void reply_range(struct slot_stats *stats) {
    struct command_context *context = stats->context;
    uint16_t first = 0;
    uint16_t last = 0;
    if (!cluster_parse_slot(context, 3, &first) || !cluster_parse_slot(context, 4, &last)) return;
    if (first > last) {
        reply_error_format(context->reply,
                           "ERR Start slot number %u is greater than end slot number %u", first,
                           last);
        return;
    }
    if (context->argc == 6) stats->shown = stats->known;
    read_slots(stats, first, last);
    reply_slots(stats, BUS_SLOT_COUNT);
}

/* -- ORDERBY -- */

struct order {
    size_t metric;
    int64_t limit;
    bool is_rising;
};

static int compare_rising(const void *a, const void *b) {
    const struct slot_figures *left = a;
    const struct slot_figures *right = b;
    if (left->rank != right->rank) return left->rank < right->rank ? -1 : 1;
    return (int)left->slot - (int)right->slot;
}

static int compare_falling(const void *a, const void *b) {
    const struct slot_figures *left = a;
    const struct slot_figures *right = b;
    if (left->rank != right->rank) return left->rank > right->rank ? -1 : 1;
    return (int)left->slot - (int)right->slot;
}

static bool parse_metric(struct slot_stats *stats, size_t *out) {
    struct command_context *context = stats->context;
    for (size_t metric = 0; metric < METRIC_COUNT; metric++) {
        if ((stats->known & METRIC_BIT(metric)) == 0 ||
            !context_argument_is(context, 3, metric_names[metric]))
            continue;
        stats->shown |= METRIC_BIT(metric);
        *out = metric;
        return true;
    }
    reply_error(context->reply, "ERR Unrecognized sort metric for ORDERBY.");
    return false;
}

static bool parse_order(struct slot_stats *stats, struct order *out) {
    struct command_context *context = stats->context;
    bool has_limit = false;
    bool has_order = false;
    *out = (struct order){.limit = BUS_SLOT_COUNT};
    if (!parse_metric(stats, &out->metric)) return false;
    for (uint32_t i = 4; i < context->argc; i++) {
        bool is_order =
            context_argument_is(context, i, "ASC") || context_argument_is(context, i, "DESC");
        bool is_limit = context_argument_is(context, i, "LIMIT") && i + 1 < context->argc;
        if ((is_order && has_order) || (is_limit && has_limit)) {
            reply_error(context->reply, "ERR Multiple filters of the same type are disallowed.");
            return false;
        }
        if (is_order) {
            has_order = true;
            out->is_rising = context_argument_is(context, i, "ASC");
        } else if (is_limit) {
            has_limit = true;
            if (!context_integer_in(context, ++i, 1, BUS_SLOT_COUNT, &out->limit,
                                    "ERR Limit has to lie in between 1 and 16384 (maximum number "
                                    "of slots)."))
                return false;
        } else if (context_argument_is(context, i, "FULL")) {
            stats->shown = stats->known;
        } else {
            reply_syntax_error(context->reply);
            return false;
        }
    }
    return true;
}

static void reply_ordered(struct slot_stats *stats) {
    struct order order;
    if (!parse_order(stats, &order)) return;
    read_slots(stats, 0, BUS_SLOT_COUNT - 1);
    for (size_t i = 0; i < stats->count; i++)
        stats->slots[i].rank = stats->slots[i].by_metric[order.metric];
    qsort(stats->slots, stats->count, sizeof(*stats->slots),
          order.is_rising ? compare_rising : compare_falling);
    reply_slots(stats, (size_t)order.limit);
}

void cluster_command_slot_stats(struct command_context *context) {
    if (!cluster_is_enabled(context)) return;
    uint32_t costs = slot_costs_are_on(context_modules(context)->dispatcher) ? COST_BITS : 0;
    struct slot_stats stats = {
        .context = context,
        .known = ALWAYS_BITS | costs,
        .shown = METRIC_BIT(KEY_COUNT) | costs,
    };
    bool is_range =
        context_argument_is(context, 2, "SLOTSRANGE") &&
        (context->argc == 5 || (context->argc == 6 && context_argument_is(context, 5, "FULL")));
    if (is_range) {
        reply_range(&stats);
    } else if (context_argument_is(context, 2, "ORDERBY")) {
        reply_ordered(&stats);
    } else {
        context_misuse_error(context);
    }
    mem_free(stats.slots);
}
