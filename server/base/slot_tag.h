/* Keys and the slots of a cluster: where a key lies, and what a key's name needs to lie in a
 * slot. */
#pragma once

#include <stdint.h>

#include "server/base/bytes.h"
#include "server/base/crc.h"

enum { SLOT_TAG_LENGTH = 6, SLOT_TAG_SLOTS = 16384 };

/* The slot of a name: of what stands in its first braces, if anything does, else of the whole name.
 * A key's slot also depends on its database: see slot_of_key in unsharded.h. */
uint16_t slot_of_name(struct bytes name);

/* Writes digits whose CRC16 is `slot` (below 16384), and a NUL behind them. About 10 ns. */
void slot_tag_write(uint16_t slot, char out[SLOT_TAG_LENGTH + 1]);
