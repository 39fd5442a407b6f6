/* The tool's messages: lines in the colours and with the marks that scripts and people know.
 *
 * Functions append a formatted text; the caller adds line ends. With colours each text is between
 * an escape sequence and its reset. The reset comes after the newline, as in redis-cli. Control
 * characters in the text, other than line ends and tabs, read \xNN.
 *
 * For programs (--json) only warnings, errors and reasons are written, each as an object
 * {"type":"message","severity":..,"text":..} on a line of its own.
 */
#pragma once

#include <stdbool.h>

#include "server/base/buffer.h"
#include "server/base/compiler.h"
#include "tools/client/profile.h"

struct report {
    struct buffer text;
    const struct profile *profile; /* Words for roles and for the tool itself. */
    bool has_color;
    bool is_json;
    bool is_brief;       /* The cluster is too large for a line about each healthy node. */
    size_t reason_count; /* Warnings, errors and other output that explains a failing status. */
};

void report_plain(struct report *report, const char *format, ...) PRINTF_LIKE(2, 3);
void report_info(struct report *report, const char *format, ...) PRINTF_LIKE(2, 3);    /* >>> */
void report_ok(struct report *report, const char *format, ...) PRINTF_LIKE(2, 3);      /* [OK] */
void report_warning(struct report *report, const char *format, ...) PRINTF_LIKE(2, 3); /* *** */
void report_error(struct report *report, const char *format, ...) PRINTF_LIKE(2, 3);   /* [ERR] */

/* The reason of a failure, such as a server's error reply, without a mark. */
void report_reason(struct report *report, const char *format, ...) PRINTF_LIKE(2, 3);

/* A key, a name or an option's value, which must stay on its line. */
void report_value(struct report *report, struct bytes value);
