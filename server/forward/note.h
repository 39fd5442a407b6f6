/* What the two ends of a stream tell each other beside commands and replies.
 *
 *     type (1 byte) | three numbers (8 each, little-endian) | text
 *
 * A note of an unknown type is ignored.
 */
#pragma once

#include "server/forward/mux.h"

enum note_type {
    /* After each SETTINGS. The client's id, its password_tag if the entry still accepts that, and the
     * entry's cluster_users_version. */
    NOTE_CLIENT = 1,
    NOTE_TRACKING,    /* TRACK_*. The text is an array of prefixes in RESP. */
    NOTE_SUBSCRIBE,   /* An enum subscription_kind. The text is the name. */
    NOTE_UNSUBSCRIBE, /* The same. */
    NOTE_ECHO,        /* The owner sends it back, so all earlier notes have taken effect. */
    NOTE_PRESENCE, /* From the owner: a blocked command could go on. Sent back if the client is there. */
    NOTE_INPUT_END, /* The client has closed its sending side. */
    NOTE_UNBLOCK,   /* CLIENT UNBLOCK; 1 with ERROR. */
    NOTE_BLOCKED, /* From the owner: the text is the XREAD that waits, with ids in place of "$". */
    NOTE_FIND,    /* The id of a client. The node that has it sends the note back. */
    NOTE_INVALIDATE, /* Such an id. The text is an array of keys in RESP; empty: all. */
};

enum {
    TRACK_ON = 1 << 0,
    TRACK_BROADCAST = 1 << 1,
    TRACK_NO_LOOP = 1 << 2,
    TRACK_NO_READS = 1 << 3, /* The keys of the next commands are not to be tracked. */
};

struct note {
    uint8_t type; /* enum note_type */
    uint64_t numbers[3];
    struct bytes text;
};

void note_send(struct mux_stream *stream, const struct note *note);
/* The result borrows from `bytes`. False: it is too short. */
MUST_USE bool note_parse(struct bytes bytes, struct note *out);
