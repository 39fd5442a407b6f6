#include "server/cluster/files/latest_states.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/crc.h"
#include "server/base/disk.h"
#include "server/base/mem.h"
#include "server/cluster/files/conf_edits.h"

enum { CELL_COUNT = 4, CELL_NONE = -1, PAGE_BYTES = 4096, MORE_BYTES = 8192 };

/* A cluster of 16383 nodes with each slot open takes some 6 MB. */
#define CELL_MAX_BYTES (256u << 20)

struct cell_header {
    char magic[8];
    uint64_t number;
    uint64_t text_bytes;
    uint64_t text_crc;
    uint64_t bases[LATEST_BASE_COUNT];
    uint64_t unused;
    uint64_t crc;
};
_Static_assert(sizeof(struct cell_header) == 64, "as the file has it");

static const char cell_magic[8] = {'D', 'U', 'N', 'L', 'I', 'N', 'S', 'T'};

struct latest_states {
    int file;
    size_t cell_bytes;
    int last_cell;     /* Written last. */
    int durable_cell;  /* The last one that was synced. */
    int syncing_cell;  /* The one that is being synced. */
    struct buffer out; /* The cell that is being encoded. */
};

static struct latest_states *create_for(int file, size_t cell_bytes) {
    struct latest_states *states = mem_alloc_zero(sizeof(*states));
    states->file = file;
    states->cell_bytes = cell_bytes;
    states->last_cell = states->durable_cell = states->syncing_cell = CELL_NONE;
    return states;
}

struct latest_states *latest_states_open(const char *path) {
    struct stat status;
    int file = open(path, O_RDWR | O_CLOEXEC);
    if (file < 0 && errno != ENOENT) file = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (file < 0) return NULL;
    if (fstat(file, &status) != 0 || !S_ISREG(status.st_mode) ||
        status.st_size % ((off_t)CELL_COUNT * PAGE_BYTES) != 0 || status.st_size == 0 ||
        (uint64_t)status.st_size / CELL_COUNT > CELL_MAX_BYTES) {
        close(file);
        errno = EINVAL;
        return NULL;
    }
    return create_for(file, (size_t)status.st_size / CELL_COUNT);
}

/* Writing zeros allocates the blocks, so that a later sync writes no metadata. */
static bool write_zeros(int file, size_t len) {
    uint8_t *zeros = mem_alloc_zero(len);
    bool is_written = true;
    for (int i = 0; is_written && i < CELL_COUNT; i++)
        is_written = disk_write(file, bytes_of(zeros, len), NULL);
    mem_free(zeros);
    return is_written;
}

struct latest_states *latest_states_create(const char *path, size_t text_bytes) {
    char temporary[1024];
    size_t wanted = sizeof(struct cell_header) + text_bytes * 2 + MORE_BYTES;
    size_t cell_bytes = (wanted + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
    snprintf(temporary, sizeof(temporary), "%.990s.tmp", path);
    int file = disk_open(AT_FDCWD, temporary, O_RDWR | O_CREAT | O_TRUNC);
    if (file < 0) return NULL;
    if (write_zeros(file, cell_bytes) && disk_sync(file) &&
        disk_rename(AT_FDCWD, temporary, AT_FDCWD, path) && disk_sync_folder_of(path))
        return create_for(file, cell_bytes);
    disk_clean_up(AT_FDCWD, temporary);
    int error = errno;
    close(file);
    errno = error;
    return NULL;
}

void latest_states_close(struct latest_states *states) {
    if (states == NULL) return;
    close(states->file);
    buffer_deinit(&states->out);
    mem_free(states);
}

/* -- reading -- */

static uint64_t checksum_of(const struct cell_header *header) {
    return crc64(0, bytes_of(header, offsetof(struct cell_header, crc)));
}

static bool read_at(int file, size_t offset, void *out, size_t len) {
    size_t done = 0;
    while (done < len) {
        ssize_t got = pread(file, (uint8_t *)out + done, len - done, (off_t)(offset + done));
        if (got < 0 && errno == EINTR) continue;
        if (got <= 0) return false;
        done += (size_t)got;
    }
    return true;
}

static bool read_header(const struct latest_states *states, int cell, struct cell_header *out) {
    return read_at(states->file, (size_t)cell * states->cell_bytes, out, sizeof(*out)) &&
           memcmp(out->magic, cell_magic, sizeof(cell_magic)) == 0 &&
           out->crc == checksum_of(out) &&
           out->text_bytes <= states->cell_bytes - sizeof(struct cell_header);
}

static bool read_text(const struct latest_states *states, int cell,
                      const struct cell_header *header, struct buffer *out) {
    size_t offset = (size_t)cell * states->cell_bytes + sizeof(*header);
    buffer_clear(out);
    if (!read_at(states->file, offset, buffer_reserve(out, header->text_bytes), header->text_bytes))
        return false;
    out->len = header->text_bytes;
    return crc64(0, buffer_view(out)) == header->text_crc;
}

/* Reads the newest intact state. Its number is 0 if there is none. */
static struct cell_header read_newest(struct latest_states *states, struct buffer *out_text) {
    struct buffer text = {0};
    struct cell_header newest = {0};
    for (int cell = 0; cell < CELL_COUNT; cell++) {
        struct cell_header header;
        if (!read_header(states, cell, &header) || header.number <= newest.number ||
            !read_text(states, cell, &header, &text))
            continue;
        newest = header;
        states->last_cell = cell;
        buffer_clear(out_text);
        buffer_append_bytes(out_text, buffer_view(&text));
    }
    buffer_deinit(&text);
    return newest;
}

static uint64_t highest_number(const struct latest_states *states) {
    uint64_t highest = 0;
    for (int cell = 0; cell < CELL_COUNT; cell++) {
        struct cell_header header;
        if (read_header(states, cell, &header) && header.number > highest) highest = header.number;
    }
    return highest;
}

static enum latest_relation relation_of(const struct cell_header *header, struct bytes text,
                                        uint64_t base) {
    static const struct {
        uint64_t mask;
        enum latest_relation relation;
    } steps[] = {
        {CONF_CHECKSUM_ALL, LATEST_NEWER},
        {CONF_CHECKSUM_BUT_ADDRESSES, LATEST_READDRESSED},
    };
    if (header->number == 0) return LATEST_NONE;
    uint64_t own = conf_checksum(text);
    for (size_t i = 0; i < ARRAY_COUNT(steps); i++) {
        uint64_t mask = steps[i].mask;
        if (((own ^ base) & mask) == 0) return LATEST_NONE;
        if (((header->bases[0] ^ base) & mask) == 0 || ((header->bases[1] ^ base) & mask) == 0)
            return steps[i].relation;
    }
    return LATEST_OTHER;
}

/* Only the newest state counts: a nodes.conf that matches an older one was put back by hand. */
enum latest_relation latest_states_find(struct latest_states *states, uint64_t base,
                                        uint64_t *out_number, struct buffer *out_text) {
    struct buffer text = {0};
    struct cell_header newest = read_newest(states, &text);
    enum latest_relation relation = relation_of(&newest, buffer_view(&text), base);
    *out_number = highest_number(states);
    if (relation != LATEST_NONE) buffer_append_bytes(out_text, buffer_view(&text));
    buffer_deinit(&text);
    return relation;
}

/* -- writing -- */

bool latest_states_fits(const struct latest_states *states, size_t text_bytes) {
    return text_bytes <= states->cell_bytes - sizeof(struct cell_header);
}

static int free_cell(const struct latest_states *states) {
    int cell = 0;
    while (cell == states->last_cell || cell == states->durable_cell ||
           cell == states->syncing_cell)
        cell++;
    return cell;
}

bool latest_states_put(struct latest_states *states, const struct latest_state *state) {
    struct cell_header header = {
        .number = state->number,
        .text_bytes = state->text.len,
        .text_crc = crc64(0, state->text),
        .bases = {state->bases[0], state->bases[1]},
    };
    if (!latest_states_fits(states, state->text.len)) return false;
    memcpy(header.magic, cell_magic, sizeof(header.magic));
    header.crc = checksum_of(&header);
    buffer_clear(&states->out);
    buffer_append(&states->out, &header, sizeof(header));
    buffer_append_bytes(&states->out, state->text);
    int cell = free_cell(states);
    if (lseek(states->file, (off_t)((size_t)cell * states->cell_bytes), SEEK_SET) < 0 ||
        !disk_write(states->file, buffer_view(&states->out), NULL))
        return false;
    states->last_cell = cell;
    return true;
}

void latest_states_begin_sync(struct latest_states *states) {
    states->syncing_cell = states->last_cell;
}

bool latest_states_sync(const struct latest_states *states) {
    return disk_sync_data(states->file);
}

void latest_states_end_sync(struct latest_states *states, bool is_synced) {
    if (is_synced) states->durable_cell = states->syncing_cell;
    states->syncing_cell = CELL_NONE;
}

bool latest_states_is_named(const struct latest_states *states, const char *path) {
    struct stat by_name;
    struct stat by_file;
    return stat(path, &by_name) == 0 && fstat(states->file, &by_file) == 0 &&
           by_name.st_ino == by_file.st_ino && by_name.st_dev == by_file.st_dev;
}
