#include "server/base/log_line.h"

#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "server/base/utf8.h"

enum { TIME_BYTES = 64, TAIL_BYTES = 4 }; /* Room for what ends a line. */

static void format_time(const struct timespec *time, enum log_time_format format, char *out) {
    int ms = (int)(time->tv_nsec / 1000000);
    if (format == LOG_TIME_MILLISECONDS) {
        snprintf(out, TIME_BYTES, "%lld%03d", (long long)time->tv_sec, ms);
        return;
    }
    struct tm local;
    char seconds[32];
    char zone[8] = "";
    localtime_r(&time->tv_sec, &local);
    if (format == LOG_TIME_LEGACY) {
        strftime(seconds, sizeof(seconds), "%d %b %Y %H:%M:%S", &local);
        snprintf(out, TIME_BYTES, "%s.%03d", seconds, ms);
        return;
    }
    strftime(seconds, sizeof(seconds), "%Y-%m-%dT%H:%M:%S", &local);
    strftime(zone, sizeof(zone), "%z", &local); // +0130, to be written +01:30
    snprintf(out, TIME_BYTES, "%s.%03d%.3s:%s", seconds, ms, zone, zone + 3);
}

static const char *role_name(enum log_role role) {
    switch (role) {
    case LOG_ROLE_PRIMARY:
        return "primary";
    case LOG_ROLE_REPLICA:
        return "replica";
    case LOG_ROLE_SENTINEL:
        return "sentinel";
    }
    return "";
}

/* Writes what stands for `c` in the format and returns its length; 0: the format has no rule for
 * it. `out` has room for 7 bytes. */
static size_t escape(char c, enum log_format format, char *out) {
    static const char plain[] = "\"\\\b\f\n\r\t";
    static const char marks[] = "\"\\bfnrt";
    if (format == LOG_FORMAT_LEGACY) {
        out[0] = c;
        return c == '\t' ? 1 : 0;
    }
    if (format == LOG_FORMAT_LOGFMT) {
        // Words and a quoted message are all that readers of this form agree on.
        out[0] = (char)(c == '"' ? '\'' : c == '\t' ? c : ' ');
        return c == '"' || c == '\t' || c == '\n' || c == '\r' ? 1 : 0;
    }
    const char *found = c == '\0' ? NULL : strchr(plain, c);
    if (found != NULL) {
        out[0] = '\\';
        out[1] = marks[found - plain];
        return 2;
    }
    return (unsigned char)c < 0x20 ? (size_t)snprintf(out, 7, "\\u%04x", (unsigned)c) : 0;
}

size_t log_line_escape(struct bytes *text, enum log_format format, char *out, size_t cap) {
    size_t len = 0;
    while (text->len > 0) {
        char escaped[8];
        size_t count = escape((char)text->data[0], format, escaped);
        size_t printable = count == 0 ? utf8_displayable_length(*text) : 0;
        if (printable > 0) {
            memcpy(escaped, text->data, printable);
            count = printable;
        } else if (count == 0) {
            const char *lead = format == LOG_FORMAT_LEGACY ? "\\" : "\\\\";
            count = (size_t)snprintf(escaped, sizeof(escaped), "%sx%02x", lead, text->data[0]);
        }
        if (len + count > cap) break;
        memcpy(out + len, escaped, count);
        len += count;
        *text = bytes_from(*text, printable > 0 ? printable : 1);
    }
    return len;
}

static size_t append_escaped(const char *message, enum log_format format, char *out, size_t len) {
    struct bytes text = bytes_of_text(message);
    return len + log_line_escape(&text, format, out + len, LOG_LINE_BYTES - TAIL_BYTES - len);
}

static size_t format_legacy(const struct log_line *line, const char *time, char *out) {
    static const char marks[] = ".-*#";
    int head_len = snprintf(out, LOG_LINE_BYTES, "%d:%c %s %c ", line->pid, line->role, time,
                            marks[line->level]);
    size_t len = append_escaped(line->message, LOG_FORMAT_LEGACY, out, (size_t)head_len);
    out[len] = '\n';
    return len + 1;
}

size_t log_line_format(const struct log_line *line, enum log_format format,
                       enum log_time_format time_format, char *out) {
    static const char *const levels[] = {"debug", "verbose", "notice", "warning"};
    char time[TIME_BYTES];
    format_time(&line->time, time_format, time);
    if (format == LOG_FORMAT_LEGACY) return format_legacy(line, time, out);
    bool is_json = format == LOG_FORMAT_JSON;
    const char *head =
        is_json ? "{\"pid\":%d,\"role\":\"%s\",\"timestamp\":\"%s\",\"level\":\"%s\",\"message\":\""
                : "pid=%d role=%s timestamp=\"%s\" level=%s message=\"";
    int head_len = snprintf(out, LOG_LINE_BYTES, head, line->pid, role_name(line->role), time,
                            levels[line->level]);
    size_t len = append_escaped(line->message, format, out, (size_t)head_len);
    const char *tail = is_json ? "\"}\n" : "\"\n";
    memcpy(out + len, tail, strlen(tail));
    return len + strlen(tail);
}
