#include <string.h>

#include <criterion/criterion.h>

#include "server/base/log_line.h"

/* The lines below are what valkey-server 9.1 writes. */

static const char *format(const char *message, enum log_format format,
                          enum log_time_format time_format, char *out) {
    struct log_line line = {
        .pid = 77,
        .role = LOG_ROLE_PRIMARY,
        .level = LOG_LEVEL_NOTICE,
        .time = {.tv_sec = 1797538358, .tv_nsec = 65999999},
        .message = message,
    };
    size_t len = log_line_format(&line, format, time_format, out);
    cr_assert_leq(len, LOG_LINE_BYTES);
    cr_assert_eq(out[len - 1], '\n');
    out[len - 1] = '\0';
    return out;
}

static void use_utc(void) {
    setenv("TZ", "UTC", 1);
    tzset();
}

Test(log_line, has_three_forms, .init = use_utc) {
    char out[LOG_LINE_BYTES];
    cr_expect_str_eq(format("Ready", LOG_FORMAT_LEGACY, LOG_TIME_LEGACY, out),
                     "77:M 17 Dec 2026 20:12:38.065 * Ready");
    cr_expect_str_eq(format("a\"b\\c\nd", LOG_FORMAT_LOGFMT, LOG_TIME_LEGACY, out),
                     "pid=77 role=primary timestamp=\"17 Dec 2026 20:12:38.065\" level=notice "
                     "message=\"a'b\\c d\"");
    cr_expect_str_eq(format("a\"b\\c\td\ne\x01 f", LOG_FORMAT_JSON, LOG_TIME_LEGACY, out),
                     "{\"pid\":77,\"role\":\"primary\",\"timestamp\":\"17 Dec 2026 20:12:38.065\","
                     "\"level\":\"notice\",\"message\":\"a\\\"b\\\\c\\td\\ne\\u0001 f\"}");
}

Test(log_line, cannot_be_forged_by_a_message, .init = use_utc) {
    char out[LOG_LINE_BYTES];
    cr_expect_str_eq(format("a\n1:M b\r\tc", LOG_FORMAT_LEGACY, LOG_TIME_MILLISECONDS, out),
                     "77:M 1797538358065 * a\\x0a1:M b\\x0d\tc");
}

Test(log_line, escapes_a_change_of_direction, .init = use_utc) {
    char out[LOG_LINE_BYTES];
    cr_expect_str_eq(format("x\xe2\x80\xaez\xe2\x80\xac", LOG_FORMAT_LEGACY, LOG_TIME_ISO8601, out),
                     "77:M 2026-12-17T20:12:38.065+00:00 * x\\xe2\\x80\\xaez\\xe2\\x80\\xac");
}

Test(log_line, has_three_forms_of_time, .init = use_utc) {
    char out[LOG_LINE_BYTES];
    cr_expect_str_eq(format("x", LOG_FORMAT_LEGACY, LOG_TIME_ISO8601, out),
                     "77:M 2026-12-17T20:12:38.065+00:00 * x");
    cr_expect_str_eq(format("x", LOG_FORMAT_LEGACY, LOG_TIME_MILLISECONDS, out),
                     "77:M 1797538358065 * x");
}

Test(log_line, cuts_what_is_too_long) {
    char message[2 * LOG_LINE_BYTES];
    char out[LOG_LINE_BYTES];
    memset(message, '\n', sizeof(message) - 1);
    message[sizeof(message) - 1] = '\0';
    format(message, LOG_FORMAT_LEGACY, LOG_TIME_LEGACY, out);
    const char *json = format(message, LOG_FORMAT_JSON, LOG_TIME_LEGACY, out);
    cr_expect_str_eq(json + strlen(json) - 4, "\\n\"}");
}
