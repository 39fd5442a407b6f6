/* Labels that the loaded data lacks: those from after its dump, and those of an earlier release. */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "server/base/disk.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/journal/annotation.h"
#include "server/migration/migration_internal.h"
#include "server/snapshot/snapshot.h"

enum { OLD_FILE_MAX_BYTES = 256 * 1024 };

static void apply_note(void *arg, struct bytes line) {
    const struct command_modules *modules = arg;
    databases_read_labels(modules->databases, line);
    journal_annotate(modules->journal, SLOT_LABEL_ANNOTATION, line);
}

/* The line "copies", then a line of ranges. What follows is ignored. */
static bool parse_old_file(struct bytes text, struct slot_set *out) {
    if (!bytes_start_with(text, "copies\n")) return false;
    text = bytes_from(text, strlen("copies\n"));
    const uint8_t *end = memchr(text.data, '\n', text.len);
    return end != NULL && slot_set_read(bytes_of(text.data, (size_t)(end - text.data)), out);
}

/* Reads nodes.conf.copies and removes it. False: there is none, or it can't be used. */
static bool take_old_file(const struct cluster *cluster, struct slot_set *out) {
    char path[1024];
    snprintf(path, sizeof(path), "%.990s.copies", cluster->options->config_file);
    int file = disk_open(AT_FDCWD, path, O_RDONLY);
    if (file < 0 && errno == ENOENT) return false;
    uint8_t *text = mem_alloc(OLD_FILE_MAX_BYTES);
    ssize_t len = file < 0 ? -1 : read(file, text, OLD_FILE_MAX_BYTES);
    // A file that stayed would be outdated at the next start.
    bool is_taken = disk_remove(AT_FDCWD, path) && disk_sync_folder_of(path) && len > 0 &&
                    parse_old_file(bytes_of(text, (size_t)len), out);
    if (!is_taken)
        log_warning("%s can't be read: keys of slots that were on the move are kept", path);
    if (file >= 0) close(file);
    mem_free(text);
    return is_taken;
}

/* There are no routes yet, so the bus says whose slots these are. */
static void hide_copies(const struct cluster *cluster, const struct bus_node_view *me) {
    struct slot_set slots;
    databases_find_labelled(cluster->made_of.databases, &slots);
    SLOT_SET_FOR_EACH (slot, &slots) {
        struct bus_slot_view view;
        bus_slot_view(cluster->bus, (uint16_t)slot, &view);
        bool is_data = view.has_owner &&
                       node_id_equal(&view.owner, me->has_primary ? &me->primary_id : &me->id);
        databases_hide_slot(cluster->made_of.databases, (uint16_t)slot, !is_data);
    }
}

void labels_recover(struct slot_moves *moves) {
    const struct cluster *cluster = moves->cluster;
    struct command_modules *modules = cluster->made_of.modules;
    struct bus_node_view me;
    struct slot_set slots;
    uint64_t dump_number;
    bus_node_view_at(cluster->bus, 0, &me);
    bool has_old_list = take_old_file(cluster, &slots);
    if (cluster->startup.is_new_node || cluster->startup.data.kind == BUS_LOADED_RESTORED) {
        // The labels are of moves in another history.
        databases_find_labelled(modules->databases, &slots);
        labels_store(moves, SLOT_LABEL_NONE, &slots);
    } else if (!me.has_primary) { // A replica gets the rest from its stream.
        if (snapshot_dump_moves(modules->snapshotter, &dump_number))
            moved_keys_each_label(cluster->moved_keys, dump_number, apply_note, modules);
        if (has_old_list) labels_store(moves, SLOT_LABEL_EXPORTING, &slots);
    }
    hide_copies(cluster, &me);
}
