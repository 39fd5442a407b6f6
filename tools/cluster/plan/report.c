#include "tools/cluster/plan/report.h"

#include <string.h>

#include "server/base/utf8.h"
#include "tools/client/json.h"

#define TONE_INFO "\033[29;1m"
#define TONE_OK "\033[32;1m"
#define TONE_WARNING "\033[33;1m"
#define TONE_ERROR "\033[31;1m"
#define TONE_RESET "\033[0m"

struct tone {
    const char *color;    /* NULL: none. */
    const char *severity; /* For programs; NULL: they don't get it. */
};

static void append(struct report *report, struct tone tone, const char *format, va_list args)
    PRINTF_LIKE(3, 0);

/* The text without the blanks and line ends around it, as an object. */
static void append_message(struct report *report, const char *severity, struct bytes text) {
    while (text.len > 0 && strchr(" \n", text.data[0]) != NULL)
        text = bytes_of(text.data + 1, text.len - 1);
    while (text.len > 0 && strchr(" \n", text.data[text.len - 1]) != NULL)
        text.len--;
    if (text.len == 0) return;
    struct json json = json_into(&report->text);
    json_object(&json, NULL);
    json_text(&json, "type", BYTES_LITERAL("message"));
    json_text(&json, "severity", bytes_of_text(severity));
    json_text(&json, "text", text);
    json_end(&json);
    buffer_append_u8(&report->text, '\n');
}

static void append(struct report *report, struct tone tone, const char *format, va_list args) {
    struct buffer text = {0};
    buffer_append_format_list(&text, format, args);
    report->reason_count += tone.severity != NULL;
    if (!report->is_json) {
        bool is_toned = tone.color != NULL && report->has_color;
        if (is_toned) buffer_append_text(&report->text, tone.color);
        utf8_append_printable_lines(&report->text, buffer_view(&text));
        if (is_toned) buffer_append_text(&report->text, TONE_RESET);
    } else if (tone.severity != NULL) {
        append_message(report, tone.severity, buffer_view(&text));
    }
    buffer_deinit(&text);
}

void report_value(struct report *report, struct bytes value) {
    if (!report->is_json) utf8_append_printable(&report->text, value);
}

#define DEFINE_TONE(name, ...)                                                                     \
    void name(struct report *report, const char *format, ...) {                                    \
        va_list args;                                                                              \
        va_start(args, format);                                                                    \
        append(report, (struct tone){__VA_ARGS__}, format, args);                                  \
        va_end(args);                                                                              \
    }

DEFINE_TONE(report_plain, NULL, NULL)
DEFINE_TONE(report_info, TONE_INFO, NULL)
DEFINE_TONE(report_ok, TONE_OK, NULL)
DEFINE_TONE(report_warning, TONE_WARNING, "warning")
DEFINE_TONE(report_error, TONE_ERROR, "error")
DEFINE_TONE(report_reason, NULL, "error")
