/* The properties that the recorded operations of a trial must have. A violation aborts the process. */
#pragma once

#include "tests/engine/operations.h"

/* When a step begins: the operation must not have been admitted behind the fence. */
void history_check_admission(const struct trial *trial, const struct operation *operation);

/* When its reply is released: it is in doubt if a loss may have affected it, and only then. */
void history_check_doubt(struct trial *trial, const struct operation *operation);

/* When nothing runs any more: the replies are those of a serial execution in the order of the journal,
 * that order agrees with real time, the journal reproduces the data, and everything was counted once. */
void history_check_end(struct trial *trial);
