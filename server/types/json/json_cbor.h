/* Reads the CBOR (RFC 8949) that Redis 8.8 stores, with the typed arrays of RFC 8746. */
#pragma once

#include "server/types/json/json_builder.h"
#include "server/types/json/json_input.h"

/* Adds the one value that fills the input. False: there is none, and the builder must be cleared. */
MUST_USE bool json_parse_cbor(struct json_builder *builder, struct json_input *input);
