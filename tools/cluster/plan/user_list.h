/* A node's ACL users as digests, for comparing them across a restart. Pure.
 *
 * The digests ignore the order of the rules, and the words that only some servers print. They contain
 * no password hash, so they can be stored. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "server/base/buffer.h"
#include "server/base/bytes.h"
#include "server/base/compiler.h"

struct user_digest {
    char *name;        /* Owned. */
    uint64_t login;    /* Whether it is on, and its passwords. */
    uint64_t patterns; /* Its keys, channels and databases. */
    uint64_t commands;
};

/* All zero: empty. */
struct user_list {
    struct user_digest *items; /* Sorted by name. */
    size_t count;
    /* Servers print the same command rules in different ways, so `commands` can be compared only
     * between lists of one dialect. */
    uint64_t dialect;
};

enum user_change { USER_SAME, USER_MISSING, USER_OTHER_LOGIN, USER_OTHER_RIGHTS };

void user_list_deinit(struct user_list *list);

/* Adds a line of ACL LIST. False when it is none. */
MUST_USE bool user_list_add_rules(struct user_list *list, struct bytes line);

/* Sets the dialect from the server's reply to INFO server. */
void user_list_set_dialect(struct user_list *list, struct bytes info);

/* NULL when there is none. */
const struct user_digest *user_list_find(const struct user_list *list, const char *name);

/* What has become of the user at `index` of `before`. */
enum user_change user_list_compare(const struct user_list *before, size_t index,
                                   const struct user_list *after);

/* Appends the user at `index` as one line of text, without a line end. */
void user_list_write_digest(const struct user_list *list, size_t index, struct buffer *out);

/* Adds a user from such a line. False when it is damaged. */
MUST_USE bool user_list_add_digest(struct user_list *list, struct bytes line);
