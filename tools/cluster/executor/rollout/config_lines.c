#include "tools/cluster/executor/rollout/config_lines.h"

#include <errno.h>
#include <stdint.h>
#include <string.h>

#include "server/base/mem.h"
#include "tools/client/input.h"

static bool add_line(struct config_lines *lines, struct bytes text) {
    struct words line = {0};
    while (bytes_start_with(text, " ") || bytes_start_with(text, "\t"))
        text = bytes_from(text, 1);
    bool is_fine =
        text.len == 0 || text.data[0] == '#' || words_split(&line, text, SIZE_MAX) == STATUS_OK;
    if (line.count < 2) {
        words_deinit(&line);
        return is_fine;
    }
    lines->items = mem_realloc(lines->items, (lines->count + 1) * sizeof(line));
    lines->items[lines->count++] = line;
    return true;
}

bool config_lines_read(struct config_lines *lines, struct bytes path, struct report *report) {
    char *name = bytes_copy_text(path);
    FILE *file = fopen(name, "re");
    struct buffer text = {0};
    bool is_fine = true;
    for (size_t number = 1;
         file != NULL && is_fine && input_read_line(file, INPUT_BYTES_MAX, &text); number++) {
        is_fine = add_line(lines, buffer_view(&text));
        if (!is_fine)
            report_error(report, "[ERR] Line %zu of %s has unbalanced quotes.\n", number, name);
    }
    if (file == NULL || ferror(file)) {
        report_error(report, "[ERR] Can't read %s: %s\n", name, strerror(errno));
        is_fine = false;
    }
    if (file != NULL) fclose(file);
    buffer_deinit(&text);
    mem_free(name);
    return is_fine;
}

void config_lines_deinit(struct config_lines *lines) {
    for (size_t i = 0; i < lines->count; i++)
        words_deinit(&lines->items[i]);
    mem_free(lines->items);
    *lines = (struct config_lines){0};
}

bool config_line_is(const struct words *line, const char *name) {
    return bytes_equal_text_nocase(line->items[0], name);
}

struct bytes config_lines_view(const struct config_lines *lines, const char *name) {
    for (size_t i = lines->count; i-- > 0;) {
        if (config_line_is(&lines->items[i], name)) return lines->items[i].items[1];
    }
    return BYTES_LITERAL("");
}
