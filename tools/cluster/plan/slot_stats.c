#include "tools/cluster/plan/slot_stats.h"

#include "server/base/bytes.h"

static void add_counter(struct slot_stats *stats, unsigned slot, struct bytes name, int64_t value) {
    uint64_t amount = value > 0 ? (uint64_t)value : 0;
    if (bytes_equal_text(name, "key-count")) {
        stats->keys[slot] += amount;
    } else if (bytes_equal_text(name, "memory-bytes")) {
        stats->memory[slot] += amount;
        stats->has_memory = true;
    } else if (bytes_equal_text(name, "reads")) {
        stats->reads[slot] = amount;
    } else if (bytes_equal_text(name, "writes")) {
        stats->writes[slot] = amount;
    } else if (bytes_equal_text(name, "cpu-usec")) {
        stats->busy_us[slot] += amount;
        stats->has_traffic = true;
    } else if (bytes_equal_text(name, "network-bytes-in") ||
               bytes_equal_text(name, "network-bytes-out")) {
        stats->bytes[slot] += amount;
    }
}

/* [slot, [name, counter, ...]] */
static bool add_slot(struct slot_stats *stats, const struct reply *entry) {
    if (!reply_is_aggregate(entry) || entry->count != 2) return false;
    const struct reply *slot = &entry->items[0];
    const struct reply *counters = &entry->items[1];
    if (slot->kind != REPLY_INTEGER || slot->integer < 0 || slot->integer >= CLUSTER_SLOTS) {
        return false;
    }
    if (!reply_is_aggregate(counters) || counters->count % 2 != 0) return false;
    bool has_traffic = false;
    for (size_t i = 0; i < counters->count; i += 2) {
        has_traffic |= bytes_equal_text(counters->items[i].text, "cpu-usec");
        if (counters->items[i + 1].kind != REPLY_INTEGER) continue; /* Of a newer server. */
        add_counter(stats, (unsigned)slot->integer, counters->items[i].text,
                    counters->items[i + 1].integer);
    }
    stats->lacks_traffic |= !has_traffic;
    return true;
}

bool slot_stats_add(struct slot_stats *stats, const struct reply *reply) {
    if (!reply_is_aggregate(reply)) return false;
    for (size_t i = 0; i < reply->count; i++) {
        if (!add_slot(stats, &reply->items[i])) return false;
    }
    return true;
}
