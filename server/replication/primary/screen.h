/* Finds the first command in the replication stream that a replica of another kind can't run.
 *
 * Such a replica would log an error and continue with other data than its primary's. Dunlin's own
 * effects avoid these commands where they can, but arrays have no older form, and a replica passes on
 * its primary's stream as it is. The screen reads the bytes before they are sent, in pieces of any
 * size, and keeps only the two ends of each argument. No IO, no allocation.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/command/command.h"

enum { SCREEN_HEAD_BYTES = 24, SCREEN_TAIL_BYTES = 10 };

struct screen_word {
    uint64_t len;
    uint8_t head[SCREEN_HEAD_BYTES];
    uint8_t tail[SCREEN_TAIL_BYTES];
};

/* With only `commands` set: at the start of a command. */
struct screen {
    const struct command_table *commands;
    unsigned features; /* The RDB_FEATURES_OF_MODULES that the replica is known to have. */
    /* Judges the commands with a dot in their name: returns the name if it needs more than `features`,
     * or else NULL. Without this function they pass. */
    const char *(*find_lacking)(struct bytes name, unsigned features);

    enum { SCREEN_AT_LINE, SCREEN_IN_LINE, SCREEN_IN_WORD } state;
    uint8_t line_type;
    uint64_t number;           /* Of the line. */
    uint64_t left;             /* Bytes of the word. */
    uint64_t index;            /* Of the word in its command. */
    const struct command *row; /* NULL: the command's other words do not matter. */
    uint64_t fields_end;       /* Index of the last field or value of HSETEX; 0: not known yet. */
    struct screen_word word;
    struct screen_word previous;
    const char *refused; /* The name of the command, once one is found. */
};

/* Reads the next bytes. False when they have a command that this kind can't run. That is known
 * before the command's last byte. */
bool screen_feed(struct screen *screen, enum replica_kind kind, struct bytes bytes);
