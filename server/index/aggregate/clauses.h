/* The steps of an aggregation, as the client wrote them. Options that follow a step can change its
 * meaning, so the steps are first only delimited, and plan.h interprets them later. */
#pragma once

#include "server/base/buffer.h"
#include "server/structs/arena.h"

#define AGGREGATE_CLAUSES_MAX 1024u

enum clause_kind {
    CLAUSE_LOAD,
    CLAUSE_APPLY,
    CLAUSE_FILTER,
    CLAUSE_GROUPBY,
    CLAUSE_REDUCE,
    CLAUSE_SORTBY,
    CLAUSE_LIMIT,
};

struct clause {
    enum clause_kind kind;
    struct bytes subject;     /* An expression, the name of a reducer, or the star of LOAD. */
    const struct bytes *argv; /* The arguments that follow a count. */
    size_t argc;
    const struct bytes *alias; /* After AS, or NULL. */
    uint64_t offset;           /* Of LIMIT. */
    uint64_t count;            /* Of LIMIT; or SORTBY's MAX, where 0 is none. */
};

/* An all-zero struct is empty. The items lie in an arena, and point into the command's arguments. */
struct clauses {
    struct clause *items;
    size_t count;
};

/* A position in a command's arguments. A function that fails appends its reason to `error`, where
 * `keyword` names the option that was being read. */
struct clause_reader {
    const struct bytes *argv;
    uint32_t argc;
    uint32_t at;
    struct buffer *error;
    const char *keyword;
};

/* Steps past the next argument if it is this keyword, in any case. */
bool clause_take_keyword(struct clause_reader *reader, const char *keyword);

MUST_USE bool clause_take_text(struct clause_reader *reader, struct bytes *out);
/* An integer from `least` to INT64_MAX. */
MUST_USE bool clause_take_count(struct clause_reader *reader, int64_t least, uint64_t *out);
MUST_USE bool clause_take_number(struct clause_reader *reader, double *out); /* A finite one. */
/* A count, and so many arguments. */
MUST_USE bool clause_take_list(struct clause_reader *reader, struct clause_reader *out);

/* Reports the next argument as unknown, and returns false. */
bool clause_refuse(const struct clause_reader *reader);

/* Takes the step that begins at the next argument, which exists. Fails if none begins there. */
MUST_USE bool clauses_take(struct clauses *clauses, struct clause_reader *reader,
                           struct arena *arena);

bool clauses_contain(const struct clauses *clauses, enum clause_kind kind);
void clauses_insert(struct clauses *clauses, struct arena *arena, size_t index,
                    struct clause clause);
