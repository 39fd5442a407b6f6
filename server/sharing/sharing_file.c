/* The held state's file, `nodes.conf.shared`. A node that never had a state has neither the file nor
 * its thread. */
#include <stdio.h>
#include <unistd.h>

#include "server/sharing/sharing_internal.h"

static void before_write(void *context, uint64_t tag) {
    (void)context;
    (void)tag;
}

/* A failure is logged. The file only has to last until the other members answer. */
static void on_written(void *context, bool has_failed) {
    (void)context;
    (void)has_failed;
}

static void open_file(struct sharing *sharing, bool may_create, struct buffer *out) {
    const struct async_file_events events = {
        .before = before_write,
        .written = on_written,
        .consequence = "After a restart this node gets the shared state from the others."};
    char path[1024];
    snprintf(path, sizeof(path), "%.990s.shared", sharing_settings(sharing).config_file);
    if (may_create || access(path, F_OK) == 0) sharing->file = async_file_open(path, &events, out);
}

bool sharing_read_file(struct sharing *sharing, struct buffer *out) {
    open_file(sharing, false, out);
    return sharing->file != NULL;
}

void sharing_save(struct sharing *sharing) {
    struct buffer bytes = {0};
    if (sharing->file == NULL) open_file(sharing, true, &bytes);
    buffer_clear(&bytes);
    if (sharing->held.len > 0) shared_file_encode(buffer_view(&sharing->held), &bytes);
    async_file_write(sharing->file, buffer_view(&bytes), true, 0);
    buffer_deinit(&bytes);
}
