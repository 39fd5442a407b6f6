/* Walks over all documents of an index while everything is parked. */
#pragma once

#include "server/search/catalog/catalog.h"
#include "server/search/indexing/indexer.h"

/* For DEBUG VERIFY-INDEXES: builds each index of the database anew, and compares the two. */
indexer_verify_fn audit_verify;

/* As `list_keys` of struct catalog_listener. */
void audit_list_keys(struct indexer *indexer, struct document_listing *listing);
