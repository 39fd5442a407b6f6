/* The marks that slot moves leave in the stream for followers (adr/0195). */
#include "server/base/number.h"
#include "server/replication/primary/primary_internal.h"
#include "server/resp/request.h"

/* The arguments of REPLCONF GETACK * ARRIVED parent offset history offset slots. */
enum { MARK_NAME = 3, MARK_NUMBERS, MARK_SLOTS = MARK_NUMBERS + 4, MARK_ARGC };

bool replication_is_followed(const struct replication *replication) {
    return atomic_load(&replication->downstream->has_had_follower) &&
           journal_has_backlog(replication->journal);
}

static void append_mark(struct replication *replication, const struct bytes *argv, uint32_t argc) {
    struct buffer mark = {0};
    // A manual failover relies on the offset at which its pause began.
    if (!replication_is_followed(replication) || atomic_load(&replication->is_replica) ||
        dispatcher_writes_paused(replication->modules->dispatcher))
        return;
    request_append(&mark, argv, argc);
    journal_append_raw(replication->journal, buffer_view(&mark));
    buffer_deinit(&mark);
}

void replication_note_open_slot(struct replication *replication, struct bytes slot) {
    const struct bytes argv[] = {BYTES_LITERAL("REPLCONF"), BYTES_LITERAL("GETACK"),
                                 BYTES_LITERAL("*"), BYTES_LITERAL("OPENS"), slot};
    append_mark(replication, argv, ARRAY_COUNT(argv));
}

void replication_name_parent(struct replication *replication, struct lineage_entry *entry) {
    entry->parent = atomic_load(&replication->published.id);
    entry->parent_offset = journal_offset(replication->journal);
}

void replication_expect_move(struct replication *replication, struct lineage_entry *entry) {
    ASSERT_PARKED();
    atomic_store(&replication->downstream->has_had_follower, true);
    replication_begin_stream(replication);
    entry->history = atomic_load(&replication->published.id);
    entry->offset = journal_offset(replication->journal);
}

void replication_note_move(struct replication *replication, const struct lineage_entry *entry) {
    ASSERT_PARKED();
    const uint64_t numbers[] = {entry->parent, entry->parent_offset, entry->history, entry->offset};
    char digits[ARRAY_COUNT(numbers)][NUMBER_TEXT_MAX];
    struct bytes argv[MARK_ARGC] = {BYTES_LITERAL("REPLCONF"), BYTES_LITERAL("GETACK"),
                                    BYTES_LITERAL("*"), BYTES_LITERAL("ARRIVED")};
    struct buffer slots = {0};
    lineage_add(replication, entry);
    for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
        argv[MARK_NUMBERS + i] = bytes_of(digits[i], number_format_u64(numbers[i], digits[i]));
    slot_set_write(&entry->slots, &slots);
    argv[MARK_SLOTS] = buffer_view(&slots);
    append_mark(replication, argv, MARK_ARGC);
    buffer_deinit(&slots);
}

void marks_read(struct replication *replication, const struct bytes *argv, uint32_t argc) {
    struct lineage_entry entry;
    if (argc == MARK_ARGC && bytes_equal_text(argv[MARK_NAME], "ARRIVED") &&
        number_parse_u64(argv[MARK_NUMBERS], &entry.parent) &&
        number_parse_u64(argv[MARK_NUMBERS + 1], &entry.parent_offset) &&
        number_parse_u64(argv[MARK_NUMBERS + 2], &entry.history) &&
        number_parse_u64(argv[MARK_NUMBERS + 3], &entry.offset) &&
        slot_set_read(argv[MARK_SLOTS], &entry.slots))
        lineage_add(replication, &entry);
}
