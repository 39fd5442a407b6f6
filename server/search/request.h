/* A command that asks the whole cluster about an index (docs/internals/search.md).
 *
 *     parse   on the node that the client has asked (the coordinator), and again on each other shard
 *     run     on each shard: matches, loads and reduces to a part, which is bytes
 *     merge   on the coordinator: turns the parts into the reply
 *
 * A command supplies these three functions. They are blocking code, and run on any thread, one after
 * the other. This module supplies the rest: the index, the user's rights, the fan-out, the cluster's
 * statistics, the timeout, and a snapshot of each shard. A server without a cluster has one part.
 * The functions run in the account LEDGER_CLIENTS.
 */
#pragma once

#include "server/base/buffer.h"
#include "server/index/expression/value.h"
#include "server/index/schema/schema.h"
#include "server/resp/reply.h"
#include "server/search/query/paging.h"
#include "server/structs/arena.h"

struct command_context;
struct fanout_service;
struct node_id;
struct search;
struct search_query;
struct search_shard;

enum { REQUEST_QUERIES_MAX = 2, REQUEST_DIALECT_MAX = 4 };

/* All that it points to lives as long as it does. */
struct search_request {
    struct search *search;
    const struct bytes *argv; /* The command's name, the index, and the rest. */
    uint32_t argc;
    uint32_t db;
    const struct schema *schema;
    struct bytes user;
    unsigned dialect;       /* The coordinator's default, until DIALECT is parsed. */
    uint64_t rows_max;      /* The coordinator's search-max-search-results. */
    bool is_for_valkey;     /* The coordinator's search-compatibility. Only `merge` may read it. */
    bool steps_show_arrays; /* As in struct task_message. */
    struct paging paging;   /* The coordinator sends it to the shards in each round. */
    bool
        merge_uses_disk; /* `parse` may set it. Short parts are then merged on a search thread too. */

    void *plan;          /* The command's own. */
    struct arena arena;  /* For the plan. */
    struct buffer error; /* For the client, when a function returns false. */
};

/* Each function returns false if it has failed, with the reason in the request's `error`. */
struct search_command {
    const char *name;
    bool is_about_index;   /* It waits only until the documents are counted, not indexed. */
    bool has_steps;        /* It runs an aggregation. */
    bool scores_only_text; /* Tags add nothing to the scores of its queries. */

    bool (*parse)(struct search_request *request); /* May be NULL. */
    /* May fail, and be called again with an empty part. So it must leave the plan as it is.
     * NULL: no shard is asked, and `merge` gets no parts. */
    bool (*run)(struct search_request *request, struct search_shard *shard, struct buffer *part);
    /* Parts come from other nodes, so it must check them. A failure discards the reply. */
    bool (*merge)(struct search_request *request, const struct bytes *parts, size_t count,
                  struct reply_writer *reply);
    void (*destroy)(struct search_request *request); /* Also after a failed parse. May be NULL. */
};

/* The whole handler of such a command. `argv` is usually the context's, and is copied. */
void search_execute(struct command_context *context, const struct search_command *command,
                    const struct bytes *argv, uint32_t argc);

/* Sets the error unless there is one, and returns false. */
bool request_fail(struct search_request *request, const char *format, ...) PRINTF_LIKE(2, 3);

/* For each round of a long loop, which is about to allocate `bytes`. False: the time is over or memory
 * is short, and the error is set. Some nanoseconds. */
MUST_USE bool request_proceed(struct search_request *request, size_t bytes);

/* The same before `len` bytes are appended to `out`, which is copied when it grows. */
MUST_USE static inline bool request_proceed_writing(struct search_request *request,
                                                    const struct buffer *out, size_t len) {
    return request_proceed(request, len <= out->cap - out->len ? len : out->len + len);
}

/* -- in `parse` -- */

enum option_result { OPTION_IS_OTHER, OPTION_IS_TAKEN, OPTION_IS_WRONG };

/* Takes the option at argv[*inout_at] and steps past it, if it is one that all queries have: PARAMS,
 * DIALECT, TIMEOUT, SCORER, VERBATIM, NOSTOPWORDS, LANGUAGE, SLOP, INORDER, INKEYS, INFIELDS,
 * WITHCOUNT, WITHOUTCOUNT, FORMAT, and those that are refused by name. */
enum option_result request_take_option(struct search_request *request, uint32_t *inout_at);

/* Parses a query, after all options were taken. Scores are 0 unless `is_scored`, which costs a cluster
 * a round trip for statistics. NULL: the error is set. */
const struct search_query *request_add_query(struct search_request *request, struct bytes text,
                                             bool is_scored);

/* The distances that a query yields. That of KNN is the first. */
size_t search_query_distance_count(const struct search_query *query);
struct bytes search_query_distance_name(const struct search_query *query, size_t index);

/* Whether it is a KNN query. Each shard then finds its own k, and `merge` must keep the nearest k of
 * them, with ties by key. */
bool search_query_is_knn(const struct search_query *query, uint64_t *out_k);

/* Whether `merge` must divide all scores by the best one (BM25STD.NORM). */
bool search_query_is_normalized(const struct search_query *query);

/* Something to read from each document. */
struct search_column;

/* `name` is a field of the schema, a hash field, a JSON path or "__key", without "@". With `is_sort_key`
 * the text of a SORTABLE field without UNF is case-folded, and JSON gives the first match in any
 * dialect. Call it after all options were taken. Never NULL: a wrong path finds nothing. */
const struct search_column *request_add_column(struct search_request *request, struct bytes name,
                                               bool is_sort_key);

/* Whether columns other than sort keys give the JSON array of all matches of their path. */
bool request_loads_arrays(const struct search_request *request);

/* -- in `run`: first all calls of shard_match, and then the loads. All see one state of the shard. -- */

struct search_hit {
    struct bytes key;
    double score;
    const double *distances; /* NaN where the document has none. */
};

/* Valid until `run` returns. The caller may reorder the items. */
struct search_hits {
    struct search_hit *items;
    size_t count;
    uint64_t total; /* Of all matches. */
};

/* Finds the best `limit` matches: by score, then by the distance of KNN, then by key. With SIZE_MAX it
 * finds all of them, in any order. */
MUST_USE bool shard_match(struct search_shard *shard, const struct search_query *query,
                          size_t limit, struct search_hits *out);

/* Reads a value for each column from the document of a hit. Texts are copied into `arena`. If `out_all`
 * is not NULL, it gets the whole document as a list of names and values in turn. */
MUST_USE bool shard_load(struct search_shard *shard, struct bytes key,
                         const struct search_column *const *columns, size_t count,
                         struct arena *arena, struct value *out_values, struct value *out_all);

/* -- in `merge`, which then returns true without a reply, and is called again after the round -- */

/* Runs the command on the shards again. */
void request_ask_shards(struct search_request *request);

/* Asks a node's service. The caller writes the question into the returned buffer. There will be one part,
 * which is empty if the node does not answer. */
struct buffer *request_ask_node(struct search_request *request,
                                const struct fanout_service *service, const struct node_id *node);
