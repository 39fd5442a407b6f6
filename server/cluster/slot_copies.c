#include "server/cluster/slot_copies.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/base/disk.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/base/turn.h"
#include "server/cluster/slot_sets.h"

enum { FILE_MAX_BYTES = 256 * 1024 };
#define COPIES_LINE "copies\n"
#define GRANTED_LINE "granted\n"

struct slot_copies {
    char path[1024];
    char new_path[1040]; /* Written first, then renamed. */
    struct background *background;
    _Atomic uint8_t slots[BUS_SLOT_BYTES];
    _Atomic bool has_slots;
    _Atomic uint64_t last_save; /* Number of the newest, */
    pthread_mutex_t file_lock;  /* For the file, and */
    uint64_t written_save;      /* the save that it is of. */
};

struct slot_copies *slot_copies_create(const char *path, struct background *background) {
    struct slot_copies *copies = mem_alloc_zero(sizeof(*copies));
    copies->background = background;
    snprintf(copies->path, sizeof(copies->path), "%s", path);
    pthread_mutex_init(&copies->file_lock, NULL);
    snprintf(copies->new_path, sizeof(copies->new_path), "%s.new", copies->path);
    return copies;
}

void slot_copies_destroy(struct slot_copies *copies) {
    if (copies == NULL) return;
    pthread_mutex_destroy(&copies->file_lock);
    mem_free(copies);
}

/* -- the set -- */

bool slot_copies_has(const struct slot_copies *copies, uint16_t slot) {
    uint8_t byte = atomic_load_explicit(&copies->slots[slot / 8], memory_order_relaxed);
    return (byte >> slot % 8 & 1) != 0;
}

static void read_set(const _Atomic uint8_t *set, uint8_t *out) {
    for (unsigned i = 0; i < BUS_SLOT_BYTES; i++)
        out[i] = atomic_load_explicit(&set[i], memory_order_relaxed);
}

static void change_set(_Atomic uint8_t *set, const uint8_t *slots, bool has_them) {
    for (unsigned i = 0; i < BUS_SLOT_BYTES; i++) {
        if (has_them) {
            atomic_fetch_or(&set[i], slots[i]);
        } else {
            atomic_fetch_and(&set[i], (uint8_t)~slots[i]);
        }
    }
}

void slot_copies_read(const struct slot_copies *copies, uint8_t *out) {
    read_set(copies->slots, out);
}

bool slot_copies_is_empty(const struct slot_copies *copies) {
    return !atomic_load(&copies->has_slots);
}

void slot_copies_change(struct slot_copies *copies, const uint8_t *slots, bool are_copies) {
    ASSERT_PARKED();
    uint8_t all[BUS_SLOT_BYTES];
    change_set(copies->slots, slots, are_copies);
    read_set(copies->slots, all);
    atomic_store(&copies->has_slots, !slot_set_is_empty(all));
}

/* -- the file -- */

/* Returns the length, or -1 when it can't be read, or is longer than the file of any set. */
static ssize_t read_all(int file, uint8_t *out, size_t cap) {
    size_t len = 0;
    ssize_t got = 1;
    while (got > 0 && len < cap) {
        got = read(file, out + len, cap - len);
        if (got > 0) len += (size_t)got;
    }
    return got == 0 ? (ssize_t)len : -1;
}

/* Takes a line `name` and the line with its set from the front of `text`. */
static bool take_set(struct bytes *text, struct bytes name, uint8_t *out) {
    if (text->len <= name.len || memcmp(text->data, name.data, name.len) != 0) return false;
    struct bytes rest = bytes_of(text->data + name.len, text->len - name.len);
    const uint8_t *end = memchr(rest.data, '\n', rest.len);
    if (end == NULL) return false;
    size_t len = (size_t)(end - rest.data);
    *text = bytes_of(end + 1, rest.len - len - 1);
    return slot_set_read(bytes_of(rest.data, len), out);
}

static bool parse(struct bytes text, uint8_t *out_copies) {
    uint8_t ignored[BUS_SLOT_BYTES];
    if (!take_set(&text, BYTES_LITERAL(COPIES_LINE), out_copies)) return false;
    return text.len == 0 ||
           (take_set(&text, BYTES_LITERAL(GRANTED_LINE), ignored) && text.len == 0);
}

void slot_copies_load(struct slot_copies *copies) {
    int file = disk_open(AT_FDCWD, copies->path, O_RDONLY);
    if (file < 0 && errno == ENOENT) return;
    uint8_t slots[BUS_SLOT_BYTES];
    uint8_t *text = mem_alloc(FILE_MAX_BYTES);
    ssize_t len = file < 0 ? -1 : read_all(file, text, FILE_MAX_BYTES);
    if (len >= 0 && parse(bytes_of(text, (size_t)len), slots)) {
        for (unsigned i = 0; i < BUS_SLOT_BYTES; i++)
            atomic_store(&copies->slots[i], slots[i]);
        atomic_store(&copies->has_slots, !slot_set_is_empty(slots));
    } else {
        log_warning("%s can't be read: keys of slots that were on the move are kept", copies->path);
    }
    if (file >= 0) close(file);
    mem_free(text);
}

static bool write_new(const struct slot_copies *copies, struct bytes text) {
    int file = disk_open(AT_FDCWD, copies->new_path, O_WRONLY | O_CREAT | O_TRUNC);
    if (file < 0) return false;
    bool is_written = disk_write(file, text, NULL) && disk_sync_data(file);
    int error = errno;
    close(file);
    errno = error;
    return is_written && disk_rename(AT_FDCWD, copies->new_path, AT_FDCWD, copies->path);
}

static bool write_file(const struct slot_copies *copies, const uint8_t *slots) {
    if (slot_set_is_empty(slots)) {
        if (!disk_remove(AT_FDCWD, copies->path) && errno != ENOENT) return false;
        return disk_sync_folder_of(copies->path);
    }
    struct buffer text = {0};
    buffer_append_text(&text, COPIES_LINE);
    slot_set_write(slots, &text);
    buffer_append_u8(&text, '\n');
    bool is_written = write_new(copies, buffer_view(&text)) && disk_sync_folder_of(copies->path);
    buffer_deinit(&text);
    return is_written;
}

struct save {
    struct slot_copies *copies;
    uint64_t number;
    void (*done)(void *arg, bool is_durable);
    void *arg;
    uint8_t slots[BUS_SLOT_BYTES];
};

static void save(void *arg) {
    struct save *save = arg;
    struct slot_copies *copies = save->copies;
    pthread_mutex_lock(&copies->file_lock);
    bool is_old = save->number <= copies->written_save; // This set is there, or a newer one.
    bool is_durable = is_old || write_file(copies, save->slots);
    if (!is_durable) log_warning("Can't write %s: %s", copies->path, strerror(errno));
    if (is_durable && !is_old) copies->written_save = save->number;
    pthread_mutex_unlock(&copies->file_lock);
    if (save->done != NULL) save->done(save->arg, is_durable);
    mem_free(save);
}

static struct save *save_create(struct slot_copies *copies, uint64_t number) {
    struct save *job = mem_alloc(sizeof(*job));
    *job = (struct save){.copies = copies, .number = number};
    slot_copies_read(copies, job->slots);
    return job;
}

void slot_copies_save(struct slot_copies *copies, void (*done)(void *arg, bool is_durable),
                      void *arg) {
    struct save *job = save_create(copies, atomic_fetch_add(&copies->last_save, 1) + 1);
    job->done = done;
    job->arg = arg;
    background_defer(copies->background, save, job);
}

void slot_copies_flush(struct slot_copies *copies) {
    ASSERT_PARKED();
    save(save_create(copies, atomic_load(&copies->last_save)));
}
