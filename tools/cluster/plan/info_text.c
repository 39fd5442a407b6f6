#include "tools/cluster/plan/info_text.h"

#include "server/base/number.h"

static size_t line_len(struct bytes text) {
    const uint8_t *end = text.len > 0 ? memchr(text.data, '\n', text.len) : NULL;
    return end != NULL ? (size_t)(end - text.data) : text.len;
}

bool info_find(struct bytes info, const char *name, struct bytes *out) {
    size_t name_len = strlen(name);
    while (info.len > 0) {
        size_t len = line_len(info);
        struct bytes line = bytes_of(info.data, len);
        if (line.len > 0 && line.data[line.len - 1] == '\r') line.len--;
        if (line.len > name_len && line.data[name_len] == ':' &&
            memcmp(line.data, name, name_len) == 0) {
            *out = bytes_from(line, name_len + 1);
            return true;
        }
        info = bytes_from(info, len < info.len ? len + 1 : len);
    }
    return false;
}

bool info_has_value(struct bytes info, const char *name, const char *wanted) {
    struct bytes value;
    return info_find(info, name, &value) && bytes_equal_text(value, wanted);
}

static bool read_leading_number(struct bytes text, uint64_t *out) {
    size_t len = 0;
    while (len < text.len && text.data[len] >= '0' && text.data[len] <= '9')
        len++;
    return number_parse_u64(bytes_of(text.data, len), out);
}

bool info_read_number(struct bytes info, const char *name, uint64_t *out) {
    struct bytes value;
    return info_find(info, name, &value) && read_leading_number(value, out);
}

uint64_t info_number(struct bytes info, const char *name) {
    uint64_t number;
    return info_read_number(info, name, &number) ? number : 0;
}

uint64_t info_key_count(struct bytes info) {
    static const char mark[] = ":keys=";
    uint64_t sum = 0;
    if (info.len == 0) return 0;
    const uint8_t *end = info.data + info.len;
    const uint8_t *at = info.data;
    while ((at = memmem(at, (size_t)(end - at), mark, sizeof(mark) - 1)) != NULL) {
        at += sizeof(mark) - 1;
        uint64_t count;
        if (read_leading_number(bytes_of(at, (size_t)(end - at)), &count)) sum += count;
    }
    return sum;
}

struct unsharded info_unsharded(struct bytes info) {
    struct unsharded list = {0};
    struct bytes text;
    bool is_read =
        info_find(info, "cluster_unsharded_databases", &text) && unsharded_add_text(&list, text);
    return is_read ? list : (struct unsharded){0};
}
