/* Walks over all documents of an index while everything is parked. */
#pragma once

#include "server/search/indexing/indexer.h"

/* For DEBUG VERIFY-INDEXES: builds each index of the database anew, and compares the two. */
indexer_verify_fn audit_verify;

/* As `each_key` of struct catalog_listener. */
void audit_each_key(struct indexer *indexer, uint32_t db, const struct schema *schema,
                    void (*visit)(void *arg, struct bytes key), void *arg);
