/* Encodes commands about one key as RESP requests, argument by argument. Data types use it to turn
 * a big value into commands that build it again (`describe` of struct data_type). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"

struct command_table;

/* The size of one step: its commands take about 100 microseconds to run. */
enum { COMMAND_WRITER_STEP_BYTES = 16 << 10 };

/* From this size on a command takes no further element, and output goes to the sink. */
enum { COMMAND_WRITER_LONG_BYTES = 256 << 10 };

/* Takes long output, so that the writer holds one element at most. */
struct command_sink {
    /* Before the writer allocates so much. False: the argument is left out, and the output is useless. */
    bool (*admit)(void *arg, size_t bytes);
    /* `count` whole commands, in two pieces. */
    void (*write)(void *arg, struct bytes first, struct bytes rest, uint32_t count);
    void *arg;
};

/* Set the first two members, and the sink if there is one. Zero the rest. */
struct command_writer {
    const struct command_table *commands; /* For renamed commands; NULL: none is renamed. */
    struct bytes key;                     /* Borrowed. */
    struct command_sink sink;
    struct buffer out;       /* The complete commands, */
    uint32_t count;          /* and their number. */
    struct buffer arguments; /* Of the open command, */
    uint32_t argument_count; /* 0: no command is open. */
};

void command_writer_deinit(struct command_writer *writer);

/* Completes the open command, if any, and opens `name key` or `name subcommand key`. */
void command_writer_begin(struct command_writer *writer, const char *name);
void command_writer_begin_subcommand(struct command_writer *writer, const char *name,
                                     const char *subcommand);

/* Before the caller builds an argument in a buffer of its own. False as for the sink's `admit`. */
bool command_writer_admit(const struct command_writer *writer, size_t bytes);

/* Add an argument to the open command. */
void command_writer_add(struct command_writer *writer, struct bytes argument);
void command_writer_add_text(struct command_writer *writer, const char *argument);
void command_writer_add_number(struct command_writer *writer, int64_t argument);

/* Moves the open command, if any, to `out`. */
void command_writer_end(struct command_writer *writer);

/* Whether a command is open, and can take another element. */
static inline bool command_writer_is_open(const struct command_writer *writer) {
    return writer->argument_count > 0 && writer->arguments.len < COMMAND_WRITER_LONG_BYTES;
}

/* True when the writer holds enough for one step. */
static inline bool command_writer_is_full(const struct command_writer *writer) {
    return writer->out.len + writer->arguments.len >= COMMAND_WRITER_STEP_BYTES;
}
