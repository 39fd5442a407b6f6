#include "tools/cluster/plan/user_list.h"

#include <inttypes.h>
#include <string.h>

#include "server/base/crc.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "tools/cluster/plan/info_text.h"

void user_list_deinit(struct user_list *list) {
    for (size_t i = 0; i < list->count; i++)
        mem_free(list->items[i].name);
    mem_free(list->items);
    *list = (struct user_list){0};
}

/* The index of the first user whose name is not below `name`. */
static size_t find_position(const struct user_list *list, const char *name) {
    size_t low = 0;
    for (size_t high = list->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (strcmp(list->items[middle].name, name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static void insert(struct user_list *list, struct bytes name, struct user_digest user) {
    user.name = bytes_copy_text(name);
    size_t at = find_position(list, user.name);
    list->items = mem_realloc(list->items, (list->count + 1) * sizeof(user));
    memmove(&list->items[at + 1], &list->items[at], (list->count - at) * sizeof(user));
    list->items[at] = user;
    list->count++;
}

const struct user_digest *user_list_find(const struct user_list *list, const char *name) {
    size_t at = find_position(list, name);
    return at < list->count && strcmp(list->items[at].name, name) == 0 ? &list->items[at] : NULL;
}

static struct bytes take_word(struct bytes *text) {
    const uint8_t *blank = text->len > 0 ? memchr(text->data, ' ', text->len) : NULL;
    struct bytes word =
        bytes_of(text->data, blank != NULL ? (size_t)(blank - text->data) : text->len);
    *text = bytes_from(*text, word.len + (blank != NULL));
    return word;
}

/* ---- rules ---- */

/* The digest that a rule belongs to; NULL if it only states a default. */
static uint64_t *digest_of_rule(struct user_digest *user, struct bytes rule) {
    static const char *const defaults[] = {"", "sanitize-payload", "skip-sanitize-payload",
                                           "resetchannels", "alldbs"};
    for (size_t i = 0; i < ARRAY_COUNT(defaults); i++)
        if (bytes_equal_text(rule, defaults[i])) return NULL;
    if (rule.data[0] == '#' || bytes_equal_text(rule, "on") || bytes_equal_text(rule, "off") ||
        bytes_equal_text(rule, "nopass"))
        return &user->login;
    return rule.data[0] == '+' || rule.data[0] == '-' ? &user->commands : &user->patterns;
}

bool user_list_add_rules(struct user_list *list, struct bytes line) {
    struct user_digest user = {0};
    if (!bytes_equal_text(take_word(&line), "user")) return false;
    struct bytes name = take_word(&line);
    uint64_t selector_count = 0;
    while (line.len > 0) {
        struct bytes rule = take_word(&line);
        if (bytes_start_with(rule, "(")) {
            rule = bytes_from(rule, 1);
            selector_count++;
        }
        if (selector_count > 0 && rule.len > 0 && rule.data[rule.len - 1] == ')') rule.len--;
        uint64_t *digest = digest_of_rule(&user, rule);
        if (digest != NULL) *digest += crc64(selector_count, rule);
    }
    insert(list, name, user);
    return true;
}

void user_list_set_dialect(struct user_list *list, struct bytes info) {
    struct bytes version;
    bool is_other =
        !info_find(info, "dunlin_version", &version) &&
        (info_find(info, "valkey_version", &version) || info_find(info, "redis_version", &version));
    // All releases of Dunlin print rules alike. Other servers do so within a minor version.
    const uint8_t *dot = is_other ? memrchr(version.data, '.', version.len) : NULL;
    list->dialect =
        dot != NULL ? crc64(0, bytes_of(version.data, (size_t)(dot - version.data))) : 0;
}

enum user_change user_list_compare(const struct user_list *before, size_t index,
                                   const struct user_list *after) {
    const struct user_digest *old = &before->items[index];
    const struct user_digest *now = user_list_find(after, old->name);
    if (now == NULL) return USER_MISSING;
    if (now->login != old->login) return USER_OTHER_LOGIN;
    bool has_other_commands = before->dialect == after->dialect && now->commands != old->commands;
    return has_other_commands || now->patterns != old->patterns ? USER_OTHER_RIGHTS : USER_SAME;
}

/* ---- as text ---- */

/* A name has no blanks, but other bytes are allowed, so it is written as it is, at the end. */
void user_list_write_digest(const struct user_list *list, size_t index, struct buffer *out) {
    const struct user_digest *user = &list->items[index];
    buffer_append_format(out, "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %s", list->dialect,
                         user->login, user->patterns, user->commands, user->name);
}

bool user_list_add_digest(struct user_list *list, struct bytes line) {
    struct user_digest user = {0};
    uint64_t *const fields[] = {&list->dialect, &user.login, &user.patterns, &user.commands};
    for (size_t i = 0; i < ARRAY_COUNT(fields); i++)
        if (!number_parse_u64(take_word(&line), fields[i])) return false;
    insert(list, line, user);
    return true;
}
