/* A string of an RDB file as a decoder's input. A long one is read, and decompressed, in pieces. */
#pragma once

#include "server/rdb/rdb_reader.h"
#include "server/types/json/json_input.h"

struct json_rdb_input {
    struct json_input input; /* Ends early if the reader fails. */
    struct rdb_reader *reader;
    bool is_compressed;
    uint64_t stored_left;           /* Bytes that are still in the reader. */
    uint64_t left;                  /* Bytes that the decoder has yet to get. */
    struct json_rdb_pieces *pieces; /* NULL for a short string. */
};

/* Begins the string at the reader. The struct must not move until it is closed. */
void json_rdb_input_open(struct json_rdb_input *source, struct rdb_reader *reader);

/* Reads past the rest of the string. False: the reader has failed. */
MUST_USE bool json_rdb_input_close(struct json_rdb_input *source);
