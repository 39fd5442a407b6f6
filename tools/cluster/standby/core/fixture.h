/* For tests: the keys of a few commands, as a server describes them. */
#pragma once

#include "server/base/check.h"
#include "tools/client/command_keys.h"

#define FIXTURE_COMMAND(name, last, step)                                                          \
    "*6\r\n+" name "\r\n:-2\r\n*0\r\n:1\r\n:" #last "\r\n:" #step "\r\n"

static inline struct command_keys *fixture_command_keys(void) {
    struct reply_reader *reader = reply_reader_create();
    struct reply *reply;
    reply_reader_feed(reader, BYTES_LITERAL("*8\r\n" FIXTURE_COMMAND("set", 1, 1)));
    reply_reader_feed(reader, BYTES_LITERAL(FIXTURE_COMMAND("del", -1, 1)));
    reply_reader_feed(reader, BYTES_LITERAL(FIXTURE_COMMAND("mset", -1, 2)));
    reply_reader_feed(reader, BYTES_LITERAL(FIXTURE_COMMAND("copy", 2, 1)));
    reply_reader_feed(reader, BYTES_LITERAL(FIXTURE_COMMAND("expire", 1, 1)));
    reply_reader_feed(reader, BYTES_LITERAL(FIXTURE_COMMAND("move", 1, 1)));
    reply_reader_feed(reader, BYTES_LITERAL(FIXTURE_COMMAND("restore", 1, 1)));
    reply_reader_feed(reader, BYTES_LITERAL(FIXTURE_COMMAND("smove", 2, 1)));
    ASSERT(reply_reader_next(reader, &reply) == STATUS_OK);
    struct command_keys *keys = command_keys_create(reply);
    reply_destroy(reply);
    reply_reader_destroy(reader);
    return keys;
}
