/* STANDBY LINEAGE: what a follower can't learn about a source from INFO and CLUSTER NODES. */
#include "server/base/number.h"
#include "server/keyspace/labels.h"
#include "server/replication/lineage.h"
#include "server/standby/standby_internal.h"

struct listing {
    struct reply_writer *reply;
    size_t count;
};

static void reply_slots(struct reply_writer *reply, const struct slot_set *slots) {
    struct buffer text = {0};
    slot_set_write(slots, &text);
    reply_bulk(reply, buffer_view(&text));
    buffer_deinit(&text);
}

static void reply_entry(void *arg, const struct lineage_entry *entry) {
    struct listing *listing = arg;
    const uint64_t numbers[] = {entry->parent, entry->parent_offset, entry->history, entry->offset};
    reply_array(listing->reply, ARRAY_COUNT(numbers) + 1);
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
        reply_integer(listing->reply, (int64_t)numbers[i]);
    reply_slots(listing->reply, &entry->slots);
    listing->count++;
}

/* Invariant 1: a position must not pass the offset at which an atomic move hands its slot over. */
static struct slot_set find_moving(const struct cluster *cluster) {
    struct databases *databases = cluster->made_of.databases;
    struct slot_set slots = {0};
    if (!databases_have_labels(databases)) return slots;
    for (unsigned slot = 0; slot < SLOT_COUNT; slot++)
        if (databases_label(databases, slot) == SLOT_LABEL_IMPORTING ||
            cluster->migration->is_handing_over(cluster->moves, slot))
            slot_set_add(&slots, slot);
    return slots;
}

void standby_command_lineage(struct command_context *context) {
    static const struct slot_set none;
    const struct command_modules *modules = context_modules(context);
    const struct cluster *cluster = modules->cluster;
    struct listing listing = {context->reply, 0};
    uint64_t known;
    if (!number_parse_u64(context->argv[2], &known)) return reply_not_an_integer(context->reply);
    const struct slot_set moving = cluster != NULL ? find_moving(cluster) : none;
    reply_array(context->reply, 4);
    reply_slots(context->reply, &moving);
    reply_slots(context->reply, cluster != NULL ? &cluster->standby.assigned : &none);
    size_t mark = reply_begin(context->reply);
    known = replication_list_lineage(modules->replication, known, reply_entry, &listing);
    reply_end_array(context->reply, mark, listing.count);
    reply_integer(context->reply, (int64_t)known);
}
