/* The value of the option memory-budgets: parsing, validation, and matching key names.
 *
 *     [db=N] GLOB SIZE ACTION ...
 *
 * A key belongs to the first entry that matches. A list never changes, so any thread may read it.
 */
#pragma once

#include "server/base/buffer.h"
#include "server/base/compiler.h"

enum {
    BUDGETS_MAX = 64,          /* A set of entries is a 64-bit mask. */
    BUDGET_NONE = BUDGETS_MAX, /* In place of an index: no entry matches. */
    BUDGET_GLOB_MAX = 256,
    BUDGET_PREFIX_MAX = 16, /* So many leading bytes of a name are matched by table look-ups. */
};
#define BUDGET_ANY_DB UINT32_MAX

enum budget_action { BUDGET_REFUSE, BUDGET_EVICT };

struct budget_entry {
    struct bytes name; /* The glob with the database before it, as written. */
    struct bytes glob;
    uint32_t db;
    enum budget_action action;
    uint64_t bytes;      /* The size, if `percent` is 0. */
    uint32_t percent;    /* Of maxmemory. */
    uint32_t prefix_len; /* Literal bytes at the start of the glob, */
    bool is_prefix;      /* and whether the table decides alone, since only a star follows them. */
};

struct budget_list {
    char *text; /* Owns the bytes of the entries. */
    uint32_t count;
    uint32_t depth;    /* Rows of `by_byte`; even. */
    uint64_t all;      /* A bit for each entry, */
    uint64_t plain;    /* for those that are a prefix in any database, */
    uint64_t refusing; /* and for those with BUDGET_REFUSE. */
    struct budget_entry entries[BUDGETS_MAX];
    uint64_t by_byte[][256]; /* The entries that allow this byte at this position of a name. */
};

/* NULL if the text is invalid or an entry can never match; the reason is appended to `error`. An empty text
 * gives a list without entries. */
MUST_USE struct budget_list *budget_list_parse(struct bytes text, struct buffer *error);
void budget_list_destroy(struct budget_list *list); /* NULL is fine. */

/* The index of the key's entry, or BUDGET_NONE. */
uint32_t budget_list_match(const struct budget_list *list, uint32_t db, struct bytes name);

static inline bool budget_entry_covers(const struct budget_entry *entry, uint32_t db) {
    return entry->db == BUDGET_ANY_DB || entry->db == db;
}

/* `whole_bytes` is the size that percentages refer to. */
uint64_t budget_entry_limit(const struct budget_entry *entry, uint64_t whole_bytes);
bool budget_entries_have_same_keys(const struct budget_entry *a, const struct budget_entry *b);
const char *budget_action_name(enum budget_action action);

/* False, with the reason, if the entries with BUDGET_REFUSE add up to more than `max_bytes`; 0: no limit. */
MUST_USE bool budget_list_fits(const struct budget_list *list, uint64_t max_bytes,
                               struct buffer *error);
