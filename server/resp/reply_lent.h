/* A whole reply that many clients share, as a loan (loans.h). */
#pragma once

#include "server/resp/reply.h"

/* reply_raw without a copy, if the bytes are long and the output takes loans. give_back(owner) is
 * called when they are no longer needed, which may be at once. */
void reply_raw_take(struct reply_writer *reply, struct bytes encoded,
                    void (*give_back)(void *owner), void *owner);
