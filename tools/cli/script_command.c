#include "tools/cli/script_command.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "server/base/buffer.h"
#include "server/base/number.h"
#include "server/base/text.h"
#include "tools/client/input.h"

static bool read_script(const char *path, struct buffer *out) {
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) {
        fprintf(stderr, "Can't open file '%s': %s\n", path, strerror(errno));
        return false;
    }
    bool is_read = input_read_all(file, path, out);
    close(file);
    return is_read;
}

/* The index of the argument that is Lua source; 0: the command has none. */
static size_t find_source(const struct word_list *words) {
    if (words->count < 3) return 0;
    struct bytes name = words->items[0];
    if (bytes_equal_text_nocase(name, "EVAL") || bytes_equal_text_nocase(name, "EVAL_RO")) return 1;
    bool loads =
        bytes_equal_text_nocase(name, "SCRIPT") || bytes_equal_text_nocase(name, "FUNCTION");
    return loads && bytes_equal_text_nocase(words->items[1], "LOAD") ? words->count - 1 : 0;
}

/* Lua reads every kind of line end, but servers look for an LF after "#!lua". */
static void end_shebang_with_lf(struct buffer *source) {
    struct text_splitter splitter = {.syntax = TEXT_PLAIN};
    struct bytes rest = buffer_view(source);
    struct bytes line;
    if (!bytes_start_with(rest, "#!") || !text_take_line(&splitter, &rest, false, &line)) return;
    if (!bytes_start_with(rest, "\n")) source->data[line.len] = '\n';
}

bool script_command_prepare(struct word_list *words) {
    size_t at = find_source(words);
    if (at == 0) return true;
    const char *unreadable = text_encoding_error(words->items[at]);
    if (unreadable != NULL) {
        fprintf(stderr, "Can't read the script: %s\n", unreadable);
        return false;
    }
    struct buffer source = {0};
    buffer_append_bytes(&source, text_skip_mark(words->items[at]));
    end_shebang_with_lf(&source);
    word_list_replace(words, at, buffer_view(&source));
    buffer_deinit(&source);
    return true;
}

bool script_command_make(const char *path, struct word_list *words) {
    struct buffer script = {0};
    if (!read_script(path, &script)) {
        buffer_deinit(&script);
        return false;
    }
    size_t key_count = 0;
    while (key_count < words->count && !bytes_equal_text(words->items[key_count], ","))
        key_count++;
    char number[NUMBER_TEXT_MAX];
    size_t number_len = number_format_u64(key_count, number);
    struct word_list command = {0};
    word_list_append(&command, BYTES_LITERAL("EVAL"));
    word_list_append(&command, buffer_view(&script));
    word_list_append(&command, bytes_of(number, number_len));
    for (size_t i = 0; i < words->count; i++) {
        if (i != key_count) word_list_append(&command, words->items[i]);
    }
    buffer_deinit(&script);
    if (!script_command_prepare(&command)) {
        word_list_deinit(&command);
        return false;
    }
    word_list_deinit(words);
    *words = command;
    return true;
}
