/* Which of two nodes of a shard has the later data (adr/0063).
 *
 * Offsets alone don't tell. A replica that takes over, or a primary that restarts from a dump,
 * continues the history at some offset, and other nodes may still have the abandoned rest with higher
 * offsets. So each such beginning starts a new *term* of the shard. Data of a later term is later,
 * and offsets decide within a term.
 *
 * A primary tells its term and the offset at which that began, and its linked replicas note both.
 * Each node remembers its last few terms, because it may restart from a dump of an earlier one.
 * Servers of other kinds tell no term. Then a replica that has synchronised with the present primary
 * is ahead of one that has not, and otherwise offsets decide.
 *
 * Data is *placed* when the server's offset belongs to the remembered terms. It is not after an
 * append-only file was loaded, nor when a stream has begun whose term the bus has not heard yet.
 * Then the node tells how far its data has got at least, and acknowledges no writes (adr/0064).
 */
#include <string.h>

#include "clusterbus/bus_internal.h"

/* An election's epoch gives the term, and restarts count up from there. So a primary that was
 * replaced while it was down can't begin a later term than its successor has. */
#define TERMS_PER_EPOCH 256u

static struct term latest_term(const struct bus *bus) {
    return bus->term_count > 0 ? bus->terms[bus->term_count - 1] : (struct term){TERM_FIRST, 0};
}

/* Terms that it replaces were on an abandoned part of the history. */
void term_add(struct bus *bus, struct term term) {
    while (bus->term_count > 0 && (latest_term(bus).number >= term.number ||
                                   latest_term(bus).first_offset >= term.first_offset))
        bus->term_count--;
    if (bus->term_count == TERMS_MAX)
        memmove(bus->terms, bus->terms + 1, --bus->term_count * sizeof(term));
    bus->terms[bus->term_count++] = term;
}

static enum holder holder_of(bool is_primary, bool is_synced) {
    return is_primary ? HOLDER_PRIMARY : is_synced ? HOLDER_SYNCED : HOLDER_UNSYNCED;
}

bool position_is_after(struct position a, struct position b) {
    if (a.offset == 0 || b.offset == 0) return a.offset > b.offset;
    if (a.term != 0 && b.term != 0) return a.term != b.term ? a.term > b.term : a.offset > b.offset;
    if (a.holder != b.holder && a.holder != HOLDER_PRIMARY && b.holder != HOLDER_PRIMARY)
        return a.holder == HOLDER_SYNCED;
    return a.offset > b.offset;
}

static bool is_placed(const struct bus *bus) {
    return !bus->is_from_log && bus->placed_stream == bus->facts.stream_number;
}

static void place(struct bus *bus) {
    bus->is_from_log = false;
    bus->placed_stream = bus->facts.stream_number;
}

struct position my_position(const struct bus *bus) {
    bool is_of_shard = bus->data_origin == DATA_OF_SHARD && !bus->facts.data_are_incomplete;
    struct position mine = {.offset = is_of_shard ? bus->facts.repl_offset : my_offset(bus),
                            .term = TERM_FIRST,
                            .holder = holder_of(i_am_primary(bus), !is_of_shard)};
    for (uint32_t i = 0; i < bus->term_count && bus->terms[i].first_offset <= mine.offset; i++)
        mine.term = bus->terms[i].number;
    bool has_data = bus->data_origin != DATA_OF_OTHERS && !bus->facts.data_are_incomplete;
    /* A primary that has restarted from a log sends all of its data, and the offset 0. */
    if (mine.offset == 0 && mine.term > TERM_FIRST && bus->facts.stream_number > 0 && has_data)
        mine.offset = 1;
    /* A snapshot that is being loaded has all that the deleted data had. */
    bool may_be_further = bus->facts.data_are_incomplete ? bus->facts.is_loading : !is_placed(bus);
    return may_be_further && position_is_after(bus->reached, mine) ? bus->reached : mine;
}

void term_forget(struct bus *bus) {
    bus->term_count = 0;
    bus->reached = (struct position){0};
    bus->is_from_log = false;
}

/* Terms of different shards have the same numbers. */
static uint64_t term_id(const struct bus *bus, uint32_t number) {
    return node_id_hash(&bus->myself->shard_id) << 32 | number;
}

enum log_kind term_load_log(struct bus *bus, struct bus_log_position told) {
    uint32_t number = (uint32_t)told.term_id;
    bool is_of_shard = number != 0 && told.term_id == term_id(bus, number);
    if (bus->data_origin == DATA_OF_OTHERS) return LOG_UNPLACED;
    bus->is_from_log = true;
    if (is_of_shard) {
        bus->reached =
            (struct position){.term = number, .offset = told.offset > 0 ? told.offset : 1};
    } else if (bus->host.key_count(bus->host.context) > 0) {
        bus->reached = POSITION_OF_LOG;
    }
    if (number == 0) return LOG_UNPLACED;
    return is_of_shard && number >= latest_term(bus).number ? LOG_CURRENT : LOG_OUTDATED;
}

static void begin(struct bus *bus, uint64_t number, uint64_t first_offset) {
    uint64_t next = (uint64_t)latest_term(bus).number + 1;
    if (number < next) number = next;
    place(bus);
    term_add(bus, (struct term){number < UINT32_MAX ? (uint32_t)number : UINT32_MAX, first_offset});
    bus_save_durably(bus);
}

void term_begin_elected(struct bus *bus) {
    uint64_t epoch = bus->myself->config_epoch;
    begin(bus, epoch < UINT32_MAX ? epoch * TERMS_PER_EPOCH : UINT32_MAX, bus->facts.repl_offset);
}

/* Not earlier: until this primary serves, a replica that comes back with more is still ahead. */
void term_begin_restarted(struct bus *bus) {
    bus->owes_term = false;
    begin(bus, 0, bus->has_loaded_log ? 0 : bus->loaded.offset);
    message_broadcast_pong(bus, true);
}

void term_leave(struct bus *bus) {
    bus->owes_term = false;
    while (bus->term_count > 0 && latest_term(bus).first_offset > bus->facts.repl_offset)
        bus->term_count--;
}

static bool is_linked(const struct bus *bus) {
    return bus->myself->primary != NULL && my_primary_link(bus) == BUS_PRIMARY_LINKED;
}

/* A link that is still open leads to the process that has spoken on it. */
static bool has_told_term(const struct node *primary) {
    return primary->leads_term && (primary->in_link != NULL ||
                                   (node_is_reachable(primary) && primary->out_link->has_spoken));
}

static void take_term(struct bus *bus, struct term term) {
    struct term mine = latest_term(bus);
    place(bus);
    if (mine.number == term.number && mine.first_offset == term.first_offset) return;
    term_add(bus, term);
    bus_save_durably(bus);
}

void term_follow(struct bus *bus) {
    const struct node *primary = bus->myself->primary;
    if (is_linked(bus) && has_told_term(primary)) take_term(bus, primary->term);
    if (is_placed(bus) && !bus->facts.data_are_incomplete) bus->reached = my_position(bus);
}

bool term_is_awaited(const struct bus *bus) {
    return is_linked(bus) && !is_placed(bus);
}

uint64_t bus_acknowledged_stream(const struct bus *bus) {
    return bus->facts.acks_wanted > 0 ? bus->placed_stream : UINT64_MAX;
}

struct bus_log_position bus_log_position(const struct bus *bus) {
    const struct bus_log_position none = {0};
    if (bus->facts.acks_wanted == 0 || !bus->has_loaded) return none;
    bool gets_writes = is_placed(bus) && (i_am_primary(bus) ? !bus->owes_term : is_linked(bus));
    struct position at = gets_writes ? (struct position){.term = latest_term(bus).number,
                                                         .offset = BUS_OFFSET_OF_SERVER}
                                     : my_position(bus);
    bool is_known = at.term != 0 && (at.term > TERM_FIRST || at.offset > POSITION_OF_LOG.offset);
    return is_known && at.offset > 0 ? (struct bus_log_position){term_id(bus, at.term), at.offset}
                                     : none;
}

void term_watch_dump(struct bus *bus) {
    if (bus->is_dump_foreign == bus->facts.is_dump_foreign) return;
    bus->is_dump_foreign = bus->facts.is_dump_foreign;
    bus_save_durably(bus);
}

static void write_term(struct term term, struct buffer *out) {
    buffer_append_format(out, " termOffset %llu term %u", (unsigned long long)term.first_offset,
                         term.number);
}

/* A foreign dump has reached none of the terms, whatever its offset is. */
void term_write_vars(const struct bus *bus, struct buffer *out) {
    const struct term unreached = {latest_term(bus).number, UINT64_MAX};
    if (bus->facts.is_dump_foreign) {
        write_term(unreached, out);
        return;
    }
    for (uint32_t i = 0; i < bus->term_count; i++)
        write_term(bus->terms[i], out);
}

void term_fill(const struct bus *bus, struct wire_header *header) {
    if (i_am_primary(bus) && !bus->owes_term) {
        header->message_flags[1] |= WIRE_TELLS_TERM | WIRE_LEADS_TERM;
        header->term = latest_term(bus).number;
        header->term_offset = latest_term(bus).first_offset;
        return;
    }
    struct position mine = my_position(bus);
    header->message_flags[1] |= WIRE_TELLS_TERM;
    if (is_placed(bus) && failover_is_fit(bus)) header->message_flags[1] |= WIRE_IS_FIT;
    header->term = mine.term;
    header->term_offset = mine.offset;
}

void term_note(struct node *sender, const struct wire_header *header) {
    bool tells = (header->message_flags[1] & WIRE_TELLS_TERM) != 0;
    sender->position = (struct position){
        .term = tells ? header->term : 0,
        .offset = header->repl_offset,
        .holder = holder_of(node_id_is_zero(&header->replica_of), header->repl_offset > 0)};
    if (header->message_flags[1] & WIRE_LEADS_TERM) sender->gave_up_ms = 0; /* It serves again. */
    sender->is_fit = (header->message_flags[1] & WIRE_IS_FIT) != 0;
    sender->leads_term = tells ? (header->message_flags[1] & WIRE_LEADS_TERM) != 0
                               : node_id_is_zero(&header->replica_of);
    if (sender->leads_term)
        sender->term = (struct term){sender->position.term, tells ? header->term_offset : 0};
    else if (tells)
        sender->position.offset = header->term_offset;
}
