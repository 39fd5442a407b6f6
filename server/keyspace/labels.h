/* The labels of a data set's slots. They are saved, loaded and replaced together with its keys.
 * Outside of a cluster there are none. */
#pragma once

#include "server/base/slot_label.h"

struct databases;

/* These read without a lock. */
enum slot_label databases_label(const struct databases *databases, unsigned slot);
bool databases_have_labels(const struct databases *databases); /* O(1). */
void databases_find_label(const struct databases *databases, enum slot_label label,
                          struct slot_set *out);
void databases_find_labelled(const struct databases *databases, struct slot_set *out);

/* Changes only the memory. A slot without a label is no longer hidden; if it was, it is locked. */
void databases_set_label(struct databases *databases, unsigned slot, enum slot_label label);
/* The same for a line of a file. A damaged line removes all labels. */
void databases_read_labels(struct databases *databases, struct bytes line);

/* `fn` is called after each databases_adopt. NULL: nothing is. */
void databases_on_adopt(struct databases *databases, void (*fn)(void *arg), void *arg);
