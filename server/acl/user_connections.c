#include "server/acl/user_connections.h"

#include <stdio.h>

#include "server/acl/acl_internal.h"
#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/number.h"
#include "server/base/words.h"

enum { LIMITS_MAX = 1024 };

/* -- the option -- */

static const struct user_limit *find_entry(const struct user_limits *limits, struct bytes name) {
    for (uint32_t i = 0; i < limits->count; i++) {
        if (bytes_equal(limits->items[i].name, name)) return &limits->items[i];
    }
    return NULL;
}

uint64_t user_limits_find(const struct user_limits *limits, struct bytes name) {
    const struct user_limit *entry = find_entry(limits, name);
    if (entry == NULL) entry = find_entry(limits, BYTES_LITERAL("*"));
    return entry == NULL ? 0 : entry->max;
}

static void deinit_limits(void *field) {
    struct user_limits *limits = field;
    for (uint32_t i = 0; i < limits->count; i++)
        mem_free((void *)limits->items[i].name.data);
    mem_free(limits->items);
    *limits = (struct user_limits){0};
}

/* Returns NULL, or what is wrong with the entry. */
static const char *add_entry(struct user_limits *limits, struct bytes name, struct bytes number) {
    uint64_t max = 0;
    if (name.len == 0 || !user_name_is_valid(name))
        return "a user's name must not be empty or contain blanks";
    if (!number_parse_u64(number, &max) || max > UINT32_MAX)
        return "a limit must be a number from 0 to 4294967295";
    if (find_entry(limits, name) != NULL) return "a user is named twice";
    if (limits->count == LIMITS_MAX) return "there can be at most 1024 entries";
    void *copy = memcpy(mem_alloc(name.len), name.data, name.len);
    limits->items = mem_realloc(limits->items, (limits->count + 1) * sizeof(*limits->items));
    limits->items[limits->count++] = (struct user_limit){bytes_of(copy, name.len), max};
    return NULL;
}

static bool parse_limits(void *out, const struct option_input *input, struct buffer *error) {
    size_t count = input->word_count == 1 && input->words[0].len == 0 ? 0 : input->word_count;
    const char *problem = count % 2 != 0 ? "expected pairs of a user's name and a limit" : NULL;
    for (size_t i = 0; i < count && problem == NULL; i += 2)
        problem = add_entry(out, input->words[i], input->words[i + 1]);
    if (problem == NULL) return true;
    buffer_append_text(error, problem);
    deinit_limits(out);
    return false;
}

static void append_limits(const struct user_limits *limits,
                          void (*append_name)(struct buffer *out, struct bytes name),
                          struct buffer *out) {
    for (uint32_t i = 0; i < limits->count; i++) {
        if (i > 0) buffer_append_u8(out, ' ');
        append_name(out, limits->items[i].name);
        buffer_append_format(out, " %llu", (unsigned long long)limits->items[i].max);
    }
}

static void format_limits(const void *field, struct buffer *out) {
    append_limits(field, buffer_append_bytes, out);
}

/* A name may contain quotes. */
static bool format_limits_line(const void *field, size_t index, struct buffer *out) {
    if (index > 0 || ((const struct user_limits *)field)->count == 0) return false;
    append_limits(field, words_append, out);
    return true;
}

const struct option_ops user_limits_ops = {.parse = parse_limits,
                                           .format = format_limits,
                                           .format_line = format_limits_line,
                                           .deinit = deinit_limits};

/* -- counting -- */

static uint64_t limit_of(const struct acl *acl, const struct acl_user *user) {
    return user_limits_find(&acl->options->max_clients, bytes_of(user->name, user->name_len));
}

/* Sessions have a constant pointer to their user, because only the counts may change while workers run. */
static struct user_connections *connections_of(const struct acl_user *user) {
    return &((struct acl_user *)user)->connections;
}

bool user_connections_reserve(const struct acl *acl, const struct acl_user *user) {
    uint64_t max = limit_of(acl, user);
    uint64_t *count = &connections_of(user)->count;
    uint64_t seen = __atomic_load_n(count, __ATOMIC_RELAXED);
    do {
        if (max != 0 && seen >= max) return false;
    } while (!__atomic_compare_exchange_n(count, &seen, seen + 1, true, __ATOMIC_RELAXED,
                                          __ATOMIC_RELAXED));
    return true;
}

bool user_connections_try_count(const struct acl *acl, struct session *session) {
    ASSERT(session->usage.standing == CONNECTION_UNCOUNTED);
    if (!user_connections_reserve(acl, session->user)) return false;
    session->usage.standing = CONNECTION_COUNTED;
    return true;
}

void user_connections_release(struct session *session, enum connection_standing standing) {
    ASSERT(standing != CONNECTION_COUNTED);
    if (session->usage.standing == CONNECTION_COUNTED)
        __atomic_fetch_sub(&connections_of(session->user)->count, 1, __ATOMIC_RELAXED);
    session->usage.standing = (uint8_t)standing;
}

/* Client libraries reconnect at once after "ERR max number of clients reached", but not after NOPERM. A
 * replica of any server also continues its handshake after NOPERM. */
const char *user_connections_refuse(const struct acl *acl, const struct session *session,
                                    struct bytes user, const struct command *row,
                                    char out[USER_LIMIT_ERROR_MAX]) {
    const struct acl_user *found = acl_find(acl, user);
    __atomic_fetch_add(&connections_of(found)->rejected, 1, __ATOMIC_RELAXED);
    acl_report(acl, (struct acl_event){.type = ACL_EVENT_FAILED_LOGIN,
                                       .session = session,
                                       .user = user,
                                       .row = row,
                                       .reason = "user-maxclients"});
    snprintf(out, USER_LIMIT_ERROR_MAX,
             "NOPERM User %.128s has reached its limit of %llu connections on this node "
             "(user-maxclients)",
             found->name, (unsigned long long)limit_of(acl, found));
    return out;
}
