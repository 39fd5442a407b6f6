#include "server/cluster/files/moved_keys.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/buffer.h"
#include "server/base/clock.h"
#include "server/base/crc.h"
#include "server/base/disk.h"
#include "server/base/lock_order.h"
#include "server/base/log.h"
#include "server/base/lost_folder.h"
#include "server/base/mem.h"
#include "server/keyspace/keyspace.h"

enum {
    HEAD_BYTES = 24,
    FILE_MAX_BYTES = 256 << 20,  /* Beyond this nothing is noted; a dump is overdue. */
    REWRITE_MIN_BYTES = 1 << 20, /* Smaller files are dropped as a whole or not at all. */
    VISIT_MAX = 512,             /* Keys of one call of `visit`. */
};
#define CAME_BACK (UINT32_C(1) << 31)

struct moved_keys {
    pthread_mutex_t lock; /* A leaf, for all but `slots`. */
    char path[1024];
    struct unsharded unsharded;
    int file; /* -1: not open. */
    uint64_t size;
    uint64_t last_number;      /* Number of the file's last record, or of the dump. */
    uint64_t rewritten_number; /* The dump for which the file was last compacted. */
    bool is_full;
    _Atomic uint8_t slots[SLOT_COUNT / 8];
};

struct note {
    uint64_t number;
    uint32_t db;
    bool has_come_back;
    struct bytes name;
    size_t end; /* Where its record ends in the file. */
};

struct moved_keys *moved_keys_create(const char *path, const struct unsharded *unsharded) {
    struct moved_keys *moved = mem_alloc_zero(sizeof(*moved));
    mutex_init(&moved->lock, LOCK_LEAF);
    snprintf(moved->path, sizeof(moved->path), "%s", path);
    moved->unsharded = *unsharded;
    moved->file = -1;
    return moved;
}

void moved_keys_destroy(struct moved_keys *moved) {
    if (moved == NULL) return;
    if (moved->file >= 0) close(moved->file);
    pthread_mutex_destroy(&moved->lock);
    mem_free(moved);
}

bool moved_keys_has_slot(const struct moved_keys *moved, uint16_t slot) {
    return atomic_load_explicit(&moved->slots[slot / 8], memory_order_relaxed) >> slot % 8 & 1;
}

static void add_slot(struct moved_keys *moved, uint32_t db, struct bytes name) {
    uint16_t slot = slot_of_key(&moved->unsharded, db, name);
    atomic_fetch_or_explicit(&moved->slots[slot / 8], (uint8_t)(1u << slot % 8),
                             memory_order_relaxed);
}

static void clear_slots(struct moved_keys *moved) {
    for (unsigned i = 0; i < SLOT_COUNT / 8; i++)
        atomic_store_explicit(&moved->slots[i], 0, memory_order_relaxed);
}

/* -- records -- */

static void append_record(struct buffer *out, uint64_t number, const struct moved_key *key,
                          bool has_come_back) {
    uint8_t head[HEAD_BYTES];
    uint32_t db = key->db | (has_come_back ? CAME_BACK : 0);
    uint32_t len = (uint32_t)key->name.len;
    memcpy(head + 8, &number, sizeof(number));
    memcpy(head + 16, &db, sizeof(db));
    memcpy(head + 20, &len, sizeof(len));
    uint64_t crc = crc64(crc64(0, bytes_of(head + 8, HEAD_BYTES - 8)), key->name);
    memcpy(head, &crc, sizeof(crc));
    buffer_append(out, head, sizeof(head));
    buffer_append_bytes(out, key->name);
}

/* Reads the record at `at`; false if there is no complete one: a crash may leave a part of the last
 * one. */
static bool read_record(struct bytes text, size_t at, struct note *out) {
    if (text.len - at < HEAD_BYTES) return false;
    const uint8_t *head = text.data + at;
    uint64_t crc;
    uint32_t db;
    uint32_t len;
    memcpy(&crc, head, sizeof(crc));
    memcpy(&out->number, head + 8, sizeof(out->number));
    memcpy(&db, head + 16, sizeof(db));
    memcpy(&len, head + 20, sizeof(len));
    if (len > text.len - at - HEAD_BYTES) return false;
    if (crc != crc64(0, bytes_of(head + 8, HEAD_BYTES - 8 + (size_t)len))) return false;
    out->db = db & ~CAME_BACK;
    out->has_come_back = (db & CAME_BACK) != 0;
    out->name = bytes_of(head + HEAD_BYTES, len);
    out->end = at + HEAD_BYTES + len;
    return true;
}

/* -- the file: the lock is held -- */

static bool open_file(struct moved_keys *moved, int flags) {
    struct stat attributes;
    if (moved->file >= 0) return true;
    moved->file = disk_open(AT_FDCWD, moved->path, O_RDWR | O_APPEND | flags);
    if (moved->file < 0) return false;
    moved->size = fstat(moved->file, &attributes) == 0 ? (uint64_t)attributes.st_size : 0;
    return true;
}

static bool read_file(const struct moved_keys *moved, struct buffer *out) {
    size_t size = moved->size < FILE_MAX_BYTES ? (size_t)moved->size : FILE_MAX_BYTES;
    uint8_t *at = buffer_reserve(out, size + 1);
    while (out->len < size) {
        ssize_t got = pread(moved->file, at + out->len, size - out->len, (off_t)out->len);
        if (got < 0 && errno == EINTR) continue;
        if (got < 0) return false;
        if (got == 0) break;
        out->len += (size_t)got;
    }
    return true;
}

static void drop_all(struct moved_keys *moved) {
    if (moved->file >= 0 && moved->size > 0 && disk_truncate(moved->file, 0)) moved->size = 0;
    moved->is_full = false;
    clear_slots(moved);
}

static bool append_bytes(struct moved_keys *moved, struct bytes text) {
    if (!open_file(moved, O_CREAT)) return false;
    if (disk_write(moved->file, text, NULL)) {
        moved->size += text.len;
        return true;
    }
    int error = errno; // Records after a torn one would be unreadable.
    if (!disk_truncate(moved->file, moved->size)) moved->is_full = true;
    errno = error;
    return false;
}

/* Records are ordered by number, so those that the dump contains are at the front. A crash while
 * this runs leaves fewer notes, but no wrong ones. */
static void drop_saved(struct moved_keys *moved, uint64_t dump_number) {
    struct buffer text = {0};
    struct note note = {.end = 0};
    size_t keep = 0;
    moved->rewritten_number = dump_number;
    if (read_file(moved, &text)) {
        while (read_record(buffer_view(&text), keep, &note) && note.number <= dump_number)
            keep = note.end;
        struct bytes rest = bytes_from(buffer_view(&text), keep);
        drop_all(moved);
        for (size_t at = 0; read_record(rest, at, &note); at = note.end)
            add_slot(moved, note.db, note.name);
        if (rest.len > 0 && !append_bytes(moved, rest))
            log_warning("Can't rewrite %s: %s", moved->path, strerror(errno));
    }
    buffer_deinit(&text);
}

static bool make_space(struct moved_keys *moved, uint64_t dump_number) {
    if (moved->size > 0 && dump_number >= moved->last_number)
        drop_all(moved);
    else if (moved->size > REWRITE_MIN_BYTES && dump_number > moved->rewritten_number)
        drop_saved(moved, dump_number);
    if (moved->size < FILE_MAX_BYTES && !moved->is_full) return true;
    if (!moved->is_full)
        log_warning("%s is full: after a start from the last dump, keys that move away from now on "
                    "would come back with old values. A BGSAVE prevents that.",
                    moved->path);
    moved->is_full = true;
    return false;
}

/* -- public functions -- */

uint64_t moved_keys_note(struct moved_keys *moved, uint64_t dump_number,
                         const struct moved_key *keys, uint32_t count, bool has_come_back) {
    struct buffer text = {0};
    pthread_mutex_lock(&moved->lock);
    bool has_space = make_space(moved, dump_number);
    uint64_t number = clock_wall_ms();
    // The dump's number came from another clock.
    if (moved->last_number < dump_number) moved->last_number = dump_number;
    if (number <= moved->last_number) number = moved->last_number + 1;
    moved->last_number = number;
    for (uint32_t i = 0; i < count && has_space; i++) {
        append_record(&text, number, &keys[i], has_come_back);
        add_slot(moved, keys[i].db, keys[i].name);
    }
    if (has_space && !append_bytes(moved, buffer_view(&text)))
        log_warning("Can't record in %s which keys have moved away: %s", moved->path,
                    strerror(errno));
    pthread_mutex_unlock(&moved->lock);
    buffer_deinit(&text);
    return number;
}

void moved_keys_tidy(struct moved_keys *moved, uint64_t dump_number) {
    if (pthread_mutex_trylock(&moved->lock) != 0) return;
    if (moved->size > 0 && dump_number >= moved->last_number) drop_all(moved);
    pthread_mutex_unlock(&moved->lock);
}

void moved_keys_forget(struct moved_keys *moved) {
    pthread_mutex_lock(&moved->lock);
    (void)open_file(moved, 0); // An earlier process may have left the file.
    drop_all(moved);
    pthread_mutex_unlock(&moved->lock);
}

/* Orders notes by key, and the notes of one key by age. */
static int compare_notes(const void *left, const void *right) {
    const struct note *a = left;
    const struct note *b = right;
    if (a->db != b->db) return a->db < b->db ? -1 : 1;
    int order = bytes_compare(a->name, b->name);
    if (order != 0) return order;
    return a->end < b->end ? -1 : 1;
}

static void visit_notes(struct note *notes, size_t count, moved_keys_visit *visit, void *arg) {
    struct moved_key keys[VISIT_MAX];
    uint32_t found = 0;
    if (count > 0) qsort(notes, count, sizeof(*notes), compare_notes);
    for (size_t i = 0; i < count; i++) {
        bool is_last = i + 1 == count || notes[i].db != notes[i + 1].db ||
                       !bytes_equal(notes[i].name, notes[i + 1].name);
        if (!is_last || notes[i].has_come_back) continue;
        if (found == VISIT_MAX || (found > 0 && keys[0].db != notes[i].db)) {
            visit(arg, keys, found);
            found = 0;
        }
        keys[found++] = (struct moved_key){notes[i].db, notes[i].name};
    }
    if (found > 0) visit(arg, keys, found);
}

/* Records that follow damaged bytes would be unreadable, so none are added unless those are cut. */
static void cut_damaged_end(struct moved_keys *moved, uint64_t end) {
    if (lost_folder_keep_tail(AT_FDCWD, moved->path, end) && disk_truncate(moved->file, end))
        moved->size = end;
    else
        moved->is_full = true;
}

uint64_t moved_keys_each(struct moved_keys *moved, uint64_t dump_number, moved_keys_visit *visit,
                         void *arg) {
    struct buffer text = {0};
    struct buffer notes = {0};
    struct note note = {.end = 0};
    moved->last_number = dump_number;
    if (open_file(moved, 0) && read_file(moved, &text)) {
        while (read_record(buffer_view(&text), note.end, &note)) {
            if (note.number > moved->last_number) moved->last_number = note.number;
            if (note.number > dump_number) buffer_append(&notes, &note, sizeof(note));
            add_slot(moved, note.db, note.name);
        }
        if (note.end < moved->size) cut_damaged_end(moved, note.end);
        visit_notes((struct note *)(void *)notes.data, notes.len / sizeof(note), visit, arg);
    }
    buffer_deinit(&text);
    buffer_deinit(&notes);
    return moved->last_number;
}

void moved_keys_each_label(struct moved_keys *moved, uint64_t dump_number,
                           void (*visit)(void *arg, struct bytes line), void *arg) {
    struct buffer text = {0};
    struct note note = {.end = 0};
    bool is_read = moved->file >= 0 && read_file(moved, &text);
    while (is_read && read_record(buffer_view(&text), note.end, &note))
        if (note.db == MOVED_LABELS && note.number > dump_number) visit(arg, note.name);
    buffer_deinit(&text);
}
