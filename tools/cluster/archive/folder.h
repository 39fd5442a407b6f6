/* Reads the folder of an archive, also while an archiver writes to it. The folder may have any run of
 * consecutive generations.
 *
 * A function that returns false has appended a sentence that names the file to `error`.
 */
#pragma once

#include "tools/cluster/archive/core/format.h"

/* The log files to read, by the shards' clocks. */
struct archive_window {
    uint64_t from_ms;           /* They begin with the generation that has this moment, */
    size_t earlier_generations; /* or so many before it. */
    uint64_t to_ms;             /* They end with the first file that has only later moments. */
    uint64_t checked_ms; /* A segment that begins earlier is left out if its frame is damaged. */
};

/* The indexes of the log files in a window. It owns what their texts point to. */
struct archive {
    const char *folder;
    struct archive_summary summary; /* Of the last one. */
    struct segment *segments;       /* In the order in which they were written. */
    size_t segment_count;
    struct archived_snapshot *snapshots; /* Likewise. */
    size_t snapshot_count;
    size_t log_count;
    bool has_earlier_files; /* Outside the window. */
    bool has_later_files;
    bool has_damaged_frames;
    struct buffer problems;   /* A line for each log file that is missing or damaged. */
    struct buffer texts;      /* Of owned pointers. */
    struct buffer last_index; /* Has the texts of the summary. */
};

/* Whether the folder has a generation with a log file. */
bool archive_is_folder(const char *folder);

/* False: it is no archive. `folder` is borrowed. Call archive_deinit in any case. */
MUST_USE bool archive_read(const char *folder, struct archive_window window, struct archive *out,
                           struct buffer *error);
void archive_deinit(struct archive *archive);

/* Replaces `stream` by the segment's bytes, after it has checked them. Any thread. */
MUST_USE bool archive_load_segment(const struct archive *archive, const struct segment *segment,
                                   struct buffer *stream, struct buffer *error);
/* Checks only that the file is there, with its size. */
MUST_USE bool archive_has_snapshot(const struct archive *archive,
                                   const struct archived_snapshot *snapshot, struct buffer *error);
/* Reads the whole file. Any thread. */
MUST_USE bool archive_check_snapshot(const struct archive *archive,
                                     const struct archived_snapshot *snapshot,
                                     struct buffer *error);

/* -- single files -- */

struct archive_names {
    char (*items)[ARCHIVE_NAME_CAP]; /* Sorted. Release them with mem_free. */
    size_t count;
    int error; /* An errno if the folder exists, but can't be listed. */
};

struct archive_names archive_list_generations(const char *folder);
struct archive_names archive_list_files(const char *folder, const char *generation,
                                        const char *ending);
/* The log files of a generation count from 1. `generation` may also be the name of a file in it. */
unsigned long archive_log_number(const char *name);
void archive_name_log(const char *generation, unsigned long number, char out[ARCHIVE_NAME_CAP]);

/* Some times of a log file. Those that it lacks are 0, and all are if it can't be read. */
struct log_times {
    uint64_t first_ms; /* The earliest and the latest end of a segment. */
    uint64_t last_ms;
    uint64_t base_ms; /* Of its summary. */
};

struct log_times archive_read_times(const char *folder, const char *name);
/* Whether a generation begins with a large step back that repeats some of these times. */
bool archive_repeats_times(const char *folder, uint64_t from_ms, uint64_t to_ms);
/* `out` points into `text`. STATUS_UNSUPPORTED: the file has a later version. */
MUST_USE enum status archive_read_index(const char *folder, const char *name, struct buffer *text,
                                        struct log_index *out, struct buffer *error);
