#include "tools/cluster/archive/folder.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/disk.h"
#include "server/base/mem.h"
#include "tools/cluster/executor/backup/backup_folder.h"

/* -- names -- */

static int compare_names(const void *a, const void *b) {
    return strcmp(a, b);
}

/* Without an ending it lists the generations. */
static struct archive_names list(const char *folder, const char *generation, const char *ending) {
    struct buffer path = {0};
    struct buffer names = {0};
    DIR *directory = opendir(backup_path(folder, generation, &path));
    for (struct dirent *entry; directory != NULL && (entry = readdir(directory)) != NULL;) {
        char name[ARCHIVE_NAME_CAP] = "";
        int len = snprintf(name, sizeof(name), "%s%s%s", generation, ending != NULL ? "/" : "",
                           entry->d_name);
        if (len < ARCHIVE_NAME_CAP &&
            (ending != NULL ? archive_is_file_name(bytes_of_text(name), ending)
                            : archive_is_generation(bytes_of_text(name))))
            buffer_append(&names, name, sizeof(name));
    }
    if (directory != NULL) closedir(directory);
    buffer_deinit(&path);
    size_t count = names.len / ARCHIVE_NAME_CAP;
    if (count > 1) qsort(names.data, count, ARCHIVE_NAME_CAP, compare_names);
    return (struct archive_names){(void *)names.data, count};
}

struct archive_names archive_list_generations(const char *folder) {
    return list(folder, "", NULL);
}

struct archive_names archive_list_files(const char *folder, const char *generation,
                                        const char *ending) {
    return list(folder, generation, ending);
}

bool archive_is_folder(const char *folder) {
    struct archive_names generations = archive_list_generations(folder);
    bool has_log = false;
    for (size_t i = 0; i < generations.count && !has_log; i++) {
        struct archive_names logs = archive_list_files(folder, generations.items[i], ".log");
        has_log = logs.count > 0;
        mem_free(logs.items);
    }
    mem_free(generations.items);
    return has_log;
}

/* -- single files -- */

static int open_file(const char *folder, const char *name, struct buffer *error) {
    struct buffer path = {0};
    int file = disk_open(AT_FDCWD, backup_path(folder, name, &path), O_RDONLY);
    if (file < 0 && errno == ENOENT)
        buffer_append_format(error, "%s/%s is missing", folder, name);
    else if (file < 0)
        buffer_append_format(error, "%s/%s can't be read: %s", folder, name, strerror(errno));
    buffer_deinit(&path);
    return file;
}

static bool read_part(int file, uint64_t at, size_t len, struct buffer *out) {
    buffer_clear(out);
    if (out->cap < len) buffer_set_cap(out, len);
    while (out->len < len) {
        ssize_t count = pread(file, out->data + out->len, len - out->len, (off_t)(at + out->len));
        if (count <= 0) return false;
        out->len += (size_t)count;
    }
    return true;
}

static enum status read_index(int file, struct buffer *text, struct log_index *out) {
    struct stat facts;
    uint64_t file_len = fstat(file, &facts) == 0 ? (uint64_t)facts.st_size : 0;
    if (file_len < ARCHIVE_TAIL_BYTES || !read_part(file, 0, ARCHIVE_HEAD_BYTES, text) ||
        !bytes_equal_text(buffer_view(text), ARCHIVE_MAGIC) ||
        !read_part(file, file_len - ARCHIVE_TAIL_BYTES, ARCHIVE_TAIL_BYTES, text))
        return STATUS_BAD_FORMAT;
    uint64_t len = index_length(buffer_view(text), file_len);
    if (!read_part(file, file_len - len, len, text)) return STATUS_BAD_FORMAT;
    return index_read(buffer_view(text), file_len, out);
}

enum status archive_read_index(const char *folder, const char *name, struct buffer *text,
                               struct log_index *out, struct buffer *error) {
    int file = open_file(folder, name, error);
    if (file < 0) return STATUS_IO_ERROR;
    enum status status = read_index(file, text, out);
    close(file);
    if (status == STATUS_OK && bytes_equal_text(out->summary.file, name)) return STATUS_OK;
    buffer_append_format(error, "%s/%s %s", folder, name,
                         status == STATUS_UNSUPPORTED    ? "has the format of a later release"
                         : status == STATUS_BAD_CHECKSUM ? "is damaged: its checksum is wrong"
                         : status == STATUS_OK ? "is damaged: it has the content of another file"
                                               : "is damaged: it is no whole log file");
    return status == STATUS_OK ? STATUS_BAD_FORMAT : status;
}

bool archive_load_segment(const struct archive *archive, const struct segment *segment,
                          struct buffer *stream, struct buffer *error) {
    char name[ARCHIVE_NAME_CAP];
    struct buffer frame = {0};
    buffer_clear(stream);
    if (segment->stored_len == 0) return true;
    int file = open_file(archive->folder, bytes_to_text(segment->file, name, sizeof(name)), error);
    if (file < 0) return false;
    bool is_intact = read_part(file, segment->stored_at, segment->stored_len, &frame) &&
                     segment_unpack(segment, buffer_view(&frame), stream);
    if (!is_intact)
        buffer_append_format(error, "%s/%s is damaged: its checksum is wrong", archive->folder,
                             name);
    close(file);
    buffer_deinit(&frame);
    return is_intact;
}

bool archive_check_snapshot(const struct archive *archive, const struct archived_snapshot *snapshot,
                            struct buffer *error) {
    char name[ARCHIVE_NAME_CAP];
    char sha256[SHA256_TEXT_LEN + 1];
    uint64_t bytes;
    int file = open_file(archive->folder, bytes_to_text(snapshot->file, name, sizeof(name)), error);
    if (file < 0) return false;
    close(file);
    if (!backup_folder_measure(archive->folder, name, &bytes, sha256, error)) return false;
    if (bytes_equal_text(snapshot->sha256, sha256)) return true;
    buffer_append_format(error, "%s/%s is damaged: its checksum is wrong", archive->folder, name);
    return false;
}

/* -- the whole -- */

struct listing {
    struct archive *archive;
    struct buffer segments;
    struct buffer snapshots;
    char last[ARCHIVE_NAME_CAP]; /* The last file that was listed, whether damaged or not. */
};

unsigned long archive_log_number(const char *name) {
    return strtoul(name + ARCHIVE_GENERATION_LEN + 1, NULL, 10);
}

void archive_name_log(const char *generation, unsigned long number, char out[ARCHIVE_NAME_CAP]) {
    snprintf(out, ARCHIVE_NAME_CAP, "%.*s/%08lu.log", ARCHIVE_GENERATION_LEN, generation, number);
}

/* Names the files of a generation that lie after the last listed one, up to this number. */
static void note_missing(struct listing *listing, const char *generation, unsigned long number) {
    struct archive *archive = listing->archive;
    bool is_same = strncmp(listing->last, generation, ARCHIVE_GENERATION_LEN) == 0;
    unsigned long first = is_same ? archive_log_number(listing->last) + 1 : 1;
    char names[2][ARCHIVE_NAME_CAP];
    archive_name_log(generation, first, names[0]);
    archive_name_log(generation, number, names[1]);
    if (first == number)
        buffer_append_format(&archive->problems, "%s/%s is missing\n", archive->folder, names[0]);
    if (first < number)
        buffer_append_format(&archive->problems, "%s/%s is missing, as are the files up to %s\n",
                             archive->folder, names[0], names[1]);
}

static void add_log(struct listing *listing, const char *name) {
    struct archive *archive = listing->archive;
    struct buffer text = {0};
    struct log_index index = {0};
    char previous[ARCHIVE_NAME_CAP] = "";
    if (archive_read_index(archive->folder, name, &text, &index, &archive->problems) == STATUS_OK) {
        bytes_to_text(index.summary.previous, previous, sizeof(previous));
        buffer_append_bytes(&listing->segments, buffer_view(&index.segments));
        buffer_append_bytes(&listing->snapshots, buffer_view(&index.snapshots));
        archive->summary = index.summary;
        archive->log_count++;
    } else {
        buffer_append_u8(&archive->problems, '\n');
    }
    // Retention has removed the files before the oldest generation.
    if (archive_log_number(name) > 1)
        note_missing(listing, name, archive_log_number(name) - 1);
    else if (previous[0] != '\0' && listing->last[0] != '\0')
        note_missing(listing, previous, archive_log_number(previous));
    memcpy(listing->last, name, ARCHIVE_NAME_CAP);
    buffer_append(&archive->texts, &text, sizeof(text));
    index_deinit(&index);
}

bool archive_read(const char *folder, struct archive *out, struct buffer *error) {
    struct listing listing = {.archive = out};
    *out = (struct archive){.folder = folder};
    if (access(folder, R_OK | X_OK) != 0) {
        buffer_append_format(error, "%s can't be read: %s", folder, strerror(errno));
        return false;
    }
    struct archive_names generations = archive_list_generations(folder);
    for (size_t i = 0; i < generations.count; i++) {
        struct archive_names logs = archive_list_files(folder, generations.items[i], ".log");
        for (size_t k = 0; k < logs.count; k++)
            add_log(&listing, logs.items[k]);
        mem_free(logs.items);
    }
    mem_free(generations.items);
    out->segments = (void *)listing.segments.data;
    out->segment_count = listing.segments.len / sizeof(*out->segments);
    out->snapshots = (void *)listing.snapshots.data;
    out->snapshot_count = listing.snapshots.len / sizeof(*out->snapshots);
    if (out->log_count == 0 && out->problems.len > 0)
        buffer_append(error, out->problems.data, out->problems.len - 1);
    else if (out->log_count == 0)
        buffer_append_format(error, "%s is no archive: it has no file of --cluster archive",
                             folder);
    return out->log_count > 0;
}

void archive_deinit(struct archive *archive) {
    struct buffer *texts = (void *)archive->texts.data;
    for (size_t i = 0; i < archive->texts.len / sizeof(*texts); i++)
        buffer_deinit(&texts[i]);
    buffer_deinit(&archive->texts);
    buffer_deinit(&archive->problems);
    mem_free(archive->segments);
    mem_free(archive->snapshots);
}
