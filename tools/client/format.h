/* How a reply looks: for people, as raw bytes, as CSV, as JSON. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/resp/reply_reader.h"

enum format_style {
    FORMAT_STANDARD,
    FORMAT_RAW,
    FORMAT_CSV,
    FORMAT_JSON,
    /* JSON whose strings are quoted as in words.h: ASCII only, for any bytes. */
    FORMAT_QUOTED_JSON,
};

struct format {
    enum format_style style;
    struct bytes item_delimiter;  /* Raw: between items. */
    struct bytes reply_delimiter; /* Raw: after a reply. */
    bool show_attributes;         /* Standard: `|1# key => value` lines before the reply. */
};

/* Appends the whole reply with what ends it. */
void format_reply(const struct format *format, const struct reply *reply, struct buffer *out);

/* Appends the reply in raw form, with `delimiter` between its items and nothing after the last. */
void format_raw(const struct reply *reply, struct bytes delimiter, struct buffer *out);

/* Appends `text` as a JSON string; a byte that is not valid UTF-8 reads \xNN in it. */
void format_json_string(struct bytes text, struct buffer *out);

/* Prints a server's error as a line on standard error, without its control characters. */
void format_print_error(struct bytes text);

/* True for commands whose reply is a text for people, printed unchanged (INFO, CLUSTER NODES,
 * ...). */
bool format_is_text_command(size_t argc, const struct bytes *argv);
