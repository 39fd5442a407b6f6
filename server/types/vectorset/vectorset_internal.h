/* What the files of this folder share: the structure, and the handlers that the rows name. */
#pragma once

#include "server/dispatch/context.h"
#include "server/structs/hnsw/graph.h"
#include "server/structs/table.h"
#include "server/types/vectorset/name_index.h"
#include "server/types/vectorset/vectorset.h"

struct vectorset {
    struct table table; /* Elements by name: a record has the node's number, then attributes. */
    uint64_t seed;      /* Of the order in the table. */
    struct leaf_tree *names; /* The same records in the order of their names. */
    struct graph graph;
    float *projection;  /* graph.shape.dim rows of input_dim numbers; NULL: none. */
    uint32_t input_dim; /* 0: none. */
    uint64_t uid;       /* VINFO shows it: another one for each set. */
    uint64_t last_id;   /* How many nodes were ever added, so far as is known. */
    uint64_t attribute_count;
    size_t member_bytes; /* Of the records with their attributes, and the overflow buckets. */
};

struct vectorset_spec {
    uint64_t seed;
    uint64_t uid;
    enum vector_form form;
    uint32_t dim;       /* Of the stored vectors. */
    uint32_t input_dim; /* Of those that are given, when a projection lies between; else 0. */
    uint32_t links;
};

#define VECTORSET_NONE UINT32_MAX

/* The largest projection that a client may ask for, in numbers of 4 bytes: 8192 dimensions to 2048. */
#define VECTORSET_PROJECTION_MAX ((size_t)1 << 24)

/* A set without elements. NULL: its projection is too large. */
MUST_USE struct vectorset *vectorset_create(const struct vectorset_spec *spec);
void vectorset_free(struct vectorset *set);
MUST_USE struct vectorset *vectorset_clone(const struct vectorset *set);
MUST_USE struct record *vectorset_record_create(struct bytes key, struct vectorset *set);

static inline struct vectorset *vectorset_of(const struct record *record) {
    return record_pointer(record);
}

struct table_hasher vectorset_hasher(const struct vectorset *set);

/* The number of the element's node, or VECTORSET_NONE. */
uint32_t vectorset_find(const struct vectorset *set, struct bytes name);
struct bytes vectorset_name(const struct vectorset *set, uint32_t node);
/* Empty: it has none. */
struct bytes vectorset_attributes(const struct vectorset *set, uint32_t node);

/* Projects `input` (input_dim numbers) to `out`, which has as many as the stored vectors. */
void vectorset_project(const struct vectorset *set, const float *input, float *out);

/* Gives the element this vector. True when it is new. An element that was there keeps its
 * attributes. `ef`: see graph_add. */
bool vectorset_put(struct vectorset *set, struct bytes name, const float *values, uint32_t ef,
                   struct rng *rng);
/* Empty attributes: none. */
void vectorset_set_attributes(struct vectorset *set, uint32_t node, struct bytes attributes);
void vectorset_remove(struct vectorset *set, uint32_t node);

/* Adds an element without links that is not there yet; for loading. VECTORSET_NONE: it is. */
uint32_t vectorset_append(struct vectorset *set, struct bytes name, const struct vector *vector,
                          struct bytes attributes, uint32_t level);

/* Adds the nodes of a VRESTORE payload to the set, or with NULL to a new set for `key`, and returns
 * the set. NULL: the payload is invalid, and nothing has changed. */
MUST_USE struct vectorset *vectorset_add_piece(struct vectorset *set, struct bytes key,
                                               struct bytes piece,
                                               const struct data_type_load_context *context);

size_t vectorset_memory_used(const struct vectorset *set);
bool vectorset_compact(struct record *record, struct save_walk *walk, struct mem_mover *mover);

/* vectorset_arguments.c: vectors as clients write them. */
struct vector_words {
    float *values; /* To be freed with mem_free. */
    uint32_t dim;
    uint32_t next; /* The argument behind them. */
};
/* Reads FP32 blob or VALUES count number ... from argument `at` on. False: they are no vector. */
bool vector_words_read(const struct command_context *context, uint32_t at,
                       struct vector_words *out);
/* A number with the fewest digits that tell it. */
void vectorset_reply_number(struct reply_writer *reply, double number);

/* vectorset_write.c */
void vectorset_vadd(struct command_context *context);
void vectorset_vrem(struct command_context *context);
void vectorset_vrestore(struct command_context *context);
void vectorset_vsetattr(struct command_context *context);

/* vectorset_range.c */
void vectorset_vrange(struct command_context *context);

/* vectorset_read.c */
void vectorset_vcard(struct command_context *context);
void vectorset_vdim(struct command_context *context);
void vectorset_vemb(struct command_context *context);
void vectorset_vgetattr(struct command_context *context);
void vectorset_vinfo(struct command_context *context);
void vectorset_vismember(struct command_context *context);
void vectorset_vlinks(struct command_context *context);
void vectorset_vrandmember(struct command_context *context);

/* vectorset_search.c */
void vectorset_vsim(struct command_context *context);

/* Estimates for the descriptors (dispatch/execution/cost_models.h). */
uint64_t vectorset_search_cost(const struct cost_query *query);
uint64_t vectorset_add_cost(const struct cost_query *query);
uint64_t vectorset_removal_cost(const struct cost_query *query);
uint64_t vectorset_range_cost(const struct cost_query *query);
uint64_t vectorset_picks_cost(const struct cost_query *query);
