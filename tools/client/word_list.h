/* A list of words that owns its bytes: a command with its arguments. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"

/* An all-zero struct is empty. */
struct word_list {
    struct bytes *items; /* Each is owned and has a NUL after its last byte. */
    size_t count;
    size_t cap;
};

void word_list_deinit(struct word_list *list);

/* Appends a copy of `word`. */
void word_list_append(struct word_list *list, struct bytes word);

/* Replaces a word by a copy of `word`. */
void word_list_replace(struct word_list *list, size_t index, struct bytes word);

/* Removes the last word; there is one. */
void word_list_drop_last(struct word_list *list);

/* Appends the words of a line, split as in server/base/words.h. False when its quotes are
 * unbalanced; `list` is then unchanged. */
MUST_USE bool word_list_append_line(struct word_list *list, struct bytes line);
