/* The decoders of messages and files, and a server that gets what they accept.
 *
 * The first byte says what the others are: 0 a file, 1 the bodies of a file's frames, otherwise
 * messages. Bodies and messages each follow a length of two bytes. Whatever a server is sent, it
 * must send messages and write files that decode.
 */
#include "clusterbus/raft/message.h"
#include "clusterbus/raft/raft.h"
#include "server/base/check.h"

#define ELECTION_MS 100u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct server {
    struct raft *raft;
    struct rng rng;
    uint64_t now_ms;
    struct buffer file;
};

/* The node "aaa..." has the file 1, "bbb..." the file 2, and so on. */
static struct raft_id id_of(uint64_t file_id) {
    struct raft_id id = {.file_id = file_id};
    memset(id.node.text, 'a' + (int)((file_id - 1) % 4), NODE_ID_LENGTH);
    return id;
}

/* Returns whether a write has begun. */
static bool step_once(struct server *server, struct raft_input input) {
    struct raft_effects effects = {0};
    struct raft_message message;
    bool writes = false;
    input.now_ms = server->now_ms;
    input.rng = &server->rng;
    raft_step(server->raft, &input, &effects);
    for (size_t i = 0; i < effects.count; i++) {
        enum raft_effect_type type = effects.items[i].type;
        struct bytes bytes = buffer_view(&effects.items[i].bytes);
        if (type == RAFT_EFFECT_SEND) ASSERT(raft_message_decode(bytes, &message) == STATUS_OK);
        if (type == RAFT_EFFECT_REPLACE_FILE) buffer_clear(&server->file);
        if (type != RAFT_EFFECT_REPLACE_FILE && type != RAFT_EFFECT_APPEND_FILE) continue;
        buffer_append_bytes(&server->file, bytes);
        writes = true;
    }
    raft_effects_deinit(&effects);
    return writes;
}

static void step(struct server *server, struct raft_input input) {
    while (step_once(server, input))
        input = (struct raft_input){.type = RAFT_INPUT_WRITTEN};
}

static void time_out(struct server *server) {
    server->now_ms += 2 * (uint64_t)ELECTION_MS;
    step(server, (struct raft_input){.type = RAFT_INPUT_TICK});
}

static void start(struct server *server, struct raft_stored *stored) {
    struct raft_config config = {stored->myself.node, ELECTION_MS / 4, ELECTION_MS, ELECTION_MS};
    rng_seed(&server->rng, 1);
    server->raft = raft_create(&config, stored, 0, &server->rng);
    struct node_id members[] = {id_of(2).node, id_of(4).node};
    step(server,
         (struct raft_input){.type = RAFT_INPUT_MEMBERS, .members = members, .member_count = 2});
    time_out(server);
}

static void finish(struct server *server) {
    struct raft_stored read;
    const struct raft_stored *stored = raft_stored_view(server->raft);
    ASSERT(raft_file_decode(buffer_view(&server->file), &read) == STATUS_OK);
    ASSERT(read.term == stored->term &&
           raft_entries_last(&read.entries) == raft_entries_last(&stored->entries));
    raft_entries_deinit(&read.entries);
    raft_destroy(server->raft);
    buffer_deinit(&server->file);
}

static void try_file(struct bytes bytes) {
    struct server server = {0};
    struct raft_stored stored;
    if (raft_file_decode(bytes, &stored) != STATUS_OK) return;
    start(&server, &stored);
    finish(&server);
}

static struct bytes next_part(struct codec_reader *reader) {
    return codec_read_bytes(reader, codec_read(reader, 2, UINT16_MAX));
}

static void try_frames(struct codec_reader *reader) {
    struct raft_file file = {0};
    struct buffer bytes = {0};
    for (struct bytes body = next_part(reader); !reader->is_bad; body = next_part(reader))
        raft_file_encode_frame(&file, body, &bytes);
    try_file(buffer_view(&bytes));
    buffer_deinit(&bytes);
}

static void try_message(struct server *server, struct bytes bytes) {
    struct raft_message message;
    if (raft_message_decode(bytes, &message) != STATUS_OK) {
        time_out(server);
        step(server, (struct raft_input){.type = RAFT_INPUT_COMPACT});
        return;
    }
    struct buffer again = {0};
    raft_message_encode(&message, &again);
    ASSERT(bytes_equal(buffer_view(&again), bytes));
    buffer_deinit(&again);
    step(server, (struct raft_input){.type = RAFT_INPUT_MESSAGE,
                                     .node = id_of(message.from_file_id).node,
                                     .known_file_id = 2,
                                     .bytes = bytes});
}

/* The server has no log, or it is one of up to three voters. The only voter leads. */
static void try_messages(struct codec_reader *reader, uint32_t voter_count) {
    struct server server = {0};
    struct raft_stored stored = {.myself = id_of(1), .log.generation = voter_count > 0};
    struct raft_snapshot first = {
        .index = 1, .voters = {voter_count, {id_of(1), id_of(2), id_of(3)}, {3, 2, 2}}};
    if (voter_count > 0) raft_entries_install(&stored.entries, &first);
    start(&server, &stored);
    for (struct bytes bytes = next_part(reader); !reader->is_bad; bytes = next_part(reader))
        try_message(&server, bytes);
    finish(&server);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct codec_reader reader = {.rest = bytes_of(data, size)};
    uint32_t mode = (uint32_t)codec_read(&reader, 1, UINT8_MAX);
    if (mode == 0)
        try_file(reader.rest);
    else if (mode == 1)
        try_frames(&reader);
    else
        try_messages(&reader, mode % 4);
    return 0;
}
