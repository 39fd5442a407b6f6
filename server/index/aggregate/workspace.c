#include "server/index/aggregate/workspace.h"

#include "server/base/minmax.h"
#include "server/index/expression/value_codec.h"

static size_t held_bytes(const struct workspace *workspace) {
    return workspace->arena.used_bytes + workspace->row_bytes + workspace->part_bytes;
}

bool workspace_admits(struct workspace *workspace, size_t bytes) {
    if (held_bytes(workspace) + bytes > AGGREGATE_BYTES_MAX) workspace->is_full = true;
    return !workspace->is_full;
}

bool workspace_proceed(struct workspace *workspace) {
    if (!workspace_admits(workspace, 0)) {
        buffer_append_format(workspace->error, "The rows and groups of the query exceed %zu bytes",
                             AGGREGATE_BYTES_MAX);
        return false;
    }
    size_t growth = sub_or_zero(held_bytes(workspace), workspace->reported_bytes);
    workspace->reported_bytes += growth;
    return workspace->proceed(workspace->arg, growth);
}

bool workspace_end_part(struct workspace *workspace, const struct value_reader *reader) {
    if (!reader->has_failed && reader->rest.len == 0) return true;
    buffer_append_text(workspace->error, "A shard has sent a malformed result");
    return false;
}

void workspace_deinit(struct workspace *workspace) {
    arena_deinit(&workspace->arena);
    arena_deinit(&workspace->scratch);
}
