#include "server/command/command_writer.h"

#include "server/base/number.h"
#include "server/command/command.h"

enum { FRAME_MAX_BYTES = 1024 }; /* Of an argument, with the short ones that follow it. */

void command_writer_deinit(struct command_writer *writer) {
    buffer_deinit(&writer->out);
    buffer_deinit(&writer->arguments);
}

static void append_header(struct buffer *out, uint8_t kind, size_t length) {
    buffer_append_u8(out, kind);
    buffer_append_i64(out, (int64_t)length);
    buffer_append(out, "\r\n", 2);
}

bool command_writer_admit(const struct command_writer *writer, size_t bytes) {
    return LIKELY(bytes < COMMAND_WRITER_LONG_BYTES) || writer->sink.admit == NULL ||
           writer->sink.admit(writer->sink.arg, bytes);
}

void command_writer_add(struct command_writer *writer, struct bytes argument) {
    size_t len = writer->arguments.len + argument.len;
    if (len > writer->arguments.cap && !command_writer_admit(writer, len)) argument.len = 0;
    buffer_reserve(&writer->arguments, argument.len + FRAME_MAX_BYTES);
    append_header(&writer->arguments, '$', argument.len);
    buffer_append_bytes(&writer->arguments, argument);
    buffer_append(&writer->arguments, "\r\n", 2);
    writer->argument_count++;
}

void command_writer_add_text(struct command_writer *writer, const char *argument) {
    command_writer_add(writer, bytes_of_text(argument));
}

void command_writer_add_number(struct command_writer *writer, int64_t argument) {
    char digits[NUMBER_TEXT_MAX];
    command_writer_add(writer, bytes_of(digits, number_format_i64(argument, digits)));
}

void command_writer_end(struct command_writer *writer) {
    if (writer->argument_count == 0) return;
    append_header(&writer->out, '*', writer->argument_count);
    writer->argument_count = 0;
    writer->count++;
    if (writer->sink.write != NULL &&
        writer->out.len + writer->arguments.len >= COMMAND_WRITER_LONG_BYTES) {
        writer->sink.write(writer->sink.arg, buffer_view(&writer->out),
                           buffer_view(&writer->arguments), writer->count);
        writer->count = 0;
        command_writer_deinit(writer);
        return;
    }
    buffer_append_bytes(&writer->out, buffer_view(&writer->arguments));
    buffer_clear(&writer->arguments);
}

static void open_command(struct command_writer *writer, const char *name) {
    struct bytes declared = bytes_of_text(name);
    command_writer_end(writer);
    command_writer_add(writer, writer->commands == NULL
                                   ? declared
                                   : command_table_name_now(writer->commands, declared));
}

void command_writer_begin(struct command_writer *writer, const char *name) {
    open_command(writer, name);
    command_writer_add(writer, writer->key);
}

void command_writer_begin_subcommand(struct command_writer *writer, const char *name,
                                     const char *subcommand) {
    open_command(writer, name);
    command_writer_add_text(writer, subcommand);
    command_writer_add(writer, writer->key);
}
