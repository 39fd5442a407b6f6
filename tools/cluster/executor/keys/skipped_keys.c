#include "tools/cluster/executor/keys/skipped_keys.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "server/base/crc.h"
#include "server/base/disk.h"
#include "server/base/words.h"
#include "tools/cluster/executor/output/event.h"

enum { SHOWN_MAX = 10 };

static const char *path_of(const struct skipped_keys *keys) {
    return (const char *)keys->path.data;
}

bool skipped_keys_open(struct skipped_keys *keys) {
    const char *path = keys->executor->context->options.keys.skipped_file;
    if (path == NULL) return true;
    buffer_append(&keys->path, path, strlen(path) + 1);
    if (strcmp(path, "-") == 0) return true;
    int file = disk_open(AT_FDCWD, path, O_WRONLY | O_CREAT | O_TRUNC);
    keys->file = file < 0 ? NULL : fdopen(file, "w");
    if (keys->file == NULL)
        report_error(&keys->executor->report, "[ERR] Can't write %s: %s. Nothing was changed.\n",
                     path, strerror(errno));
    return keys->file != NULL;
}

static void create_file(struct skipped_keys *keys) {
    const char *folder = getenv("TMPDIR");
    buffer_append_format(&keys->path, "%s/dunlin-skipped-XXXXXX.txt%c",
                         folder != NULL && folder[0] != '\0' ? folder : "/tmp", '\0');
    int file = mkstemps((char *)keys->path.data, (int)strlen(".txt"));
    keys->file = file >= 0 ? fdopen(file, "w") : NULL;
    if (keys->file == NULL)
        report_warning(&keys->executor->report,
                       "*** Can't create %s: %s. So all skipped keys that differ are shown here.\n",
                       path_of(keys), strerror(errno));
}

static int compare_digests(const void *left, const void *right) {
    return memcmp(left, right, sizeof(uint64_t));
}

void skipped_keys_begin_pass(struct skipped_keys *keys) {
    keys->sorted_count = keys->digests.len / sizeof(uint64_t);
    if (keys->sorted_count > 0)
        qsort(keys->digests.data, keys->sorted_count, sizeof(uint64_t), compare_digests);
}

void skipped_keys_add(struct skipped_keys *keys, uint64_t db, struct bytes name) {
    uint64_t digest = crc64(crc64(1, bytes_of(&db, sizeof(db))), name);
    if (keys->sorted_count > 0 && bsearch(&digest, keys->digests.data, keys->sorted_count,
                                          sizeof(digest), compare_digests) != NULL)
        return;
    buffer_append(&keys->digests, &digest, sizeof(digest));
    struct buffer line = {0};
    buffer_append_format(&line, "%" PRIu64 " ", db);
    words_append_quoted(&line, name);
    buffer_append_u8(&line, '\n');
    if (keys->path.len == 0) create_file(keys);
    if (keys->file != NULL && fwrite(line.data, line.len, 1, keys->file) != 1) keys->error = errno;
    if (++keys->count <= SHOWN_MAX || keys->file == NULL)
        buffer_append_format(&keys->shown, "    database %.*s", BYTES_PRINTED(buffer_view(&line)));
    buffer_deinit(&line);
    struct json *json = executor_event(keys->executor, "skipped_key");
    if (json == NULL) return;
    json_number(json, "db", (int64_t)db);
    json_text(json, "key", name);
    executor_event_end(keys->executor);
}

bool skipped_keys_finish(struct skipped_keys *keys) {
    struct report *report = &keys->executor->report;
    bool has_file = keys->file != NULL;
    if (has_file && fclose(keys->file) != 0) keys->error = errno;
    if (keys->count > 0) {
        report_warning(
            report,
            "*** %" PRIu64 " skipped key(s) differ from the source, and %s as they are%s%s\n",
            keys->count, keys->executor->context->options.only_plans ? "would stay" : "stay",
            has_file ? ". All are listed in " : ":", has_file ? path_of(keys) : "");
        report_plain(report, "%.*s", BYTES_PRINTED(buffer_view(&keys->shown)));
        if (has_file && keys->count > SHOWN_MAX)
            report_plain(report, "    and %" PRIu64 " more\n", keys->count - SHOWN_MAX);
    }
    if (keys->error != 0)
        report_error(report, "[ERR] Can't write %s: %s\n", path_of(keys), strerror(keys->error));
    buffer_deinit(&keys->shown);
    buffer_deinit(&keys->digests);
    buffer_deinit(&keys->path);
    return keys->error == 0;
}
