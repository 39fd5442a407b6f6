/* A document in pieces, as text or as commands that build it.
 *
 * Each piece is about a leaf, and belongs to one offset in the document's text. The functions write the
 * pieces of the offsets from .. to - 1. Consecutive ranges up to json_text_len give the whole document.
 */
#pragma once

#include "server/command/command_writer.h"
#include "server/rdb/rdb_writer.h"
#include "server/types/json/json_value.h"

void json_pieces_print(const struct json *root, uint64_t from, uint64_t to,
                       struct json_buffer *out);
void json_pieces_save(const struct json *root, uint64_t from, uint64_t to, struct rdb_writer *out);
void json_pieces_rebuild(const struct json *root, uint64_t from, uint64_t to,
                         struct command_writer *out);
