/* Reads JSON text, with YAJL (adr/0153). */
#pragma once

#include "server/types/json/json_builder.h"

enum json_syntax {
    JSON_SYNTAX_STRICT, /* RFC 8259 in valid UTF-8, without lone surrogates. */
    JSON_SYNTAX_STORED, /* Also what valkey-json accepts: invalid UTF-8 and a byte order mark. */
    JSON_SYNTAX_VALKEY, /* The same, and -0 is the integer 0. */
};

/* Adds the text's one value to the builder. False: *out_offset is about where the text is wrong, and the
 * builder has an error if more than the syntax is. It must be cleared then. */
MUST_USE bool json_parse(struct json_builder *builder, struct bytes text, enum json_syntax syntax,
                         size_t *out_offset);
