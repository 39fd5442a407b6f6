/* Finds out whether a demoted primary has writes that no other server has (adr/0070).
 *
 * The new primary names its history in FULLRESYNC, and in INFO the one that it has branched off from.
 * If one of them is this server's, the offset there is the point at which the two part. Otherwise,
 * for instance after a second failover, everything counts as lost that no replica has acknowledged.
 */
#include <string.h>

#include "server/base/check.h"
#include "server/base/number.h"
#include "server/replication/replication_internal.h"

void own_writes_note_demotion(struct replication *replication) {
    ASSERT_PARKED();
    struct own_writes *own = &replication->own_writes;
    bool has_backlog = journal_has_backlog(replication->journal);
    atomic_store(&own->is_due, false);
    own->has_data = replication_has_data(replication);
    own->may_exist = !replication->log_history.is_copy && (has_backlog || own->has_data);
    replication->log_history.is_copy = false;
    own->has_known_id =
        has_backlog || replication->has_restored || replication->log_history.loaded.id[0] != '\0';
    own->is_as_loaded = log_history_is_as_loaded(replication);
    own->parting_offset =
        replication->has_confirmed ? replication->confirmed_offset : OFFSET_UNKNOWN;
    own->end.offset = journal_offset(replication->journal);
    memcpy(own->end.id, replication->id, sizeof(own->end.id));
    own->origin = own->theirs = (struct history_end){.id = ""};
    if (!has_backlog || replication->second_offset < 1) return;
    own->origin.offset = (uint64_t)replication->second_offset - 1;
    memcpy(own->origin.id, replication->second_id, sizeof(own->origin.id));
}

void own_writes_forget(struct replication *replication) {
    replication->own_writes.may_exist = false;
    atomic_store(&replication->own_writes.is_due, false);
}

bool own_writes_are_unsaved(const struct replication *replication) {
    return replication->own_writes.may_exist || atomic_load(&replication->own_writes.is_due);
}

/* The value of a line "name:value" of INFO. */
static struct bytes find_field(struct bytes info, const char *name) {
    size_t len = strlen(name);
    while (info.len > 0) {
        const uint8_t *end = memchr(info.data, '\n', info.len);
        size_t line = end == NULL ? info.len : (size_t)(end - info.data);
        if (line > len && memcmp(info.data, name, len) == 0 && info.data[len] == ':') {
            size_t value = line - len - 1;
            if (value > 0 && info.data[line - 1] == '\r') value--;
            return bytes_of(info.data + len + 1, value);
        }
        info = bytes_from(info, end == NULL ? info.len : line + 1);
    }
    return bytes_of(NULL, 0);
}

void own_writes_read_info(struct replication *replication, struct bytes info) {
    struct history_end *theirs = &replication->own_writes.theirs;
    uint64_t valid_to = 0; /* The offset after the last byte that both histories have. */
    *theirs = (struct history_end){.id = ""};
    if (!number_parse_u64(find_field(info, "second_repl_offset"), &valid_to) || valid_to == 0)
        return;
    bytes_to_text(find_field(info, "master_replid2"), theirs->id, sizeof(theirs->id));
    theirs->offset = valid_to - 1;
}

/* False: the new primary does not know this history. Otherwise it has it up to `out_offset`. */
static bool is_shared(const struct replication *replication, const char *id, uint64_t *out_offset) {
    const struct history_end *theirs = &replication->own_writes.theirs;
    bool is_current = strcmp(id, replication->primary.id) == 0;
    *out_offset = is_current ? replication->primary.offset : theirs->offset;
    return id[0] != '\0' && (is_current || strcmp(id, theirs->id) == 0);
}

static uint64_t find_parting(const struct replication *replication) {
    const struct own_writes *own = &replication->own_writes;
    const struct history_note *loaded = &replication->log_history.loaded;
    uint64_t shared = 0;
    if (is_shared(replication, own->end.id, &shared)) return shared;
    if (is_shared(replication, own->origin.id, &shared))
        return shared < own->origin.offset ? shared : own->origin.offset;
    if (!is_shared(replication, loaded->id, &shared)) return own->parting_offset;
    // Offsets have begun anew at the start, so this can only tell whether it has everything.
    bool has_all = loaded->has_offset && shared >= loaded->offset && own->is_as_loaded;
    return has_all ? own->end.offset : OFFSET_UNKNOWN;
}

void own_writes_find(struct replication *replication) {
    struct own_writes *own = &replication->own_writes;
    if (!own->may_exist) return; // Perhaps an earlier attempt has not come to saving them.
    own->parting_offset = find_parting(replication);
    own->may_exist = false;
    atomic_store(&own->is_due,
                 own->parting_offset == OFFSET_UNKNOWN || own->parting_offset < own->end.offset);
}
