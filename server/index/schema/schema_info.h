/* A schema as FT.INFO and FT.SYNDUMP show it. Clients read FT.INFO by position, so the order is
 * Redis's. */
#pragma once

#include "server/index/schema/schema.h"
#include "server/resp/reply.h"

#define SCHEMA_INFO_PAIRS 4u

/* Writes the first pairs of the map: index_name, index_options, index_definition and attributes. */
void schema_reply_info(const struct schema *schema, struct reply_writer *reply);

/* Writes the pair stopwords_list, which only a schema with stop words of its own has. */
void schema_reply_stop_words(const struct schema *schema, struct reply_writer *reply);

/* Writes the map from words to their groups. */
void schema_reply_synonyms(const struct schema *schema, struct reply_writer *reply);

/* Writes a user's name for something as a simple string, as Redis does. A name with a line break or a
 * NUL would break that frame, and becomes a bulk string. */
void schema_reply_name(struct reply_writer *reply, struct bytes name);
