/* Imports that this node has asked for: CLUSTER MIGRATION IMPORT. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "server/base/clock.h"
#include "server/base/log.h"
#include "server/base/mem.h"
#include "server/cluster/io/node_client.h"
#include "server/migration/migration_internal.h"

enum {
    AGAIN_MS = 1000,    /* After the first failure; each later one doubles it, */
    DOUBLED_MAX = 5,    /* so often at most. */
    SILENCE_MS = 10000, /* After so much of it while keys are to come the source is asked again. */
};

struct slot_request {
    struct slot_request *next;
    struct slot_moves *moves;
    struct slot_move *move;
    struct resp_client *client; /* While the source is being asked. */
    uint64_t due_ms;            /* Monotonic: when to ask for the slots; 0: the keys are coming. */
    uint32_t attempts;
    bool is_over; /* To be freed by the node's loop; `move` is gone then. */
};

/* What fails again and again may have sent many keys each time. */
static uint64_t next_time_ms(const struct slot_request *request) {
    uint32_t doubled = request->attempts > 1 ? request->attempts - 1 : 0;
    return clock_monotonic_ms() +
           ((uint64_t)AGAIN_MS << (doubled < DOUBLED_MAX ? doubled : DOUBLED_MAX));
}

/* -- everything is parked -- */

const struct slot_move *request_start(struct slot_moves *moves, const struct node_id *source,
                                      const struct slot_set *slots) {
    ASSERT_PARKED();
    struct cluster *cluster = moves->cluster;
    struct slot_request *request = mem_alloc_zero(sizeof(*request));
    char name[NODE_ID_LENGTH];
    struct bus_node_view me;
    cluster_lock(cluster);
    rng_hex(&cluster->step.rng, name, sizeof(name));
    bus_node_view_at(cluster->bus, 0, &me);
    cluster_unlock(cluster);
    request->moves = moves;
    request->move = move_create(moves, bytes_of(name, sizeof(name)), slots);
    request->move->is_requested = true;
    request->move->source = *source;
    request->move->target = me.id;
    request->due_ms = clock_monotonic_ms();
    request->next = moves->requests;
    moves->requests = request;
    moves_wake(moves);
    return request->move;
}

bool requests_have(const struct slot_moves *moves, unsigned slot) {
    const struct slot_request *request = moves->requests;
    while (request != NULL && (request->is_over || !slot_set_has(&request->move->slots, slot)))
        request = request->next;
    return request != NULL;
}

bool requests_have_any(const struct slot_moves *moves) {
    const struct slot_request *request = moves->requests;
    while (request != NULL && request->is_over)
        request = request->next;
    return request != NULL;
}

static struct slot_request *find(const struct slot_moves *moves, const struct slot_move *move) {
    struct slot_request *request = moves->requests;
    while (request->is_over || request->move != move)
        request = request->next;
    return request;
}

struct slot_move *request_find(const struct slot_moves *moves, struct bytes name,
                               const struct slot_set *slots) {
    for (struct slot_request *request = moves->requests; request != NULL; request = request->next) {
        if (request->is_over || request->due_ms == 0 ||
            !bytes_equal_text(name, request->move->name) ||
            memcmp(slots, &request->move->slots, sizeof(*slots)) != 0)
            continue;
        request->due_ms = clock_monotonic_ms() + SILENCE_MS; // The source may have to ask again.
        return request->move;
    }
    return NULL;
}

void request_begun(struct slot_moves *moves, const struct slot_move *move) {
    find(moves, move)->due_ms = 0;
}

static void finish(struct slot_request *request, enum move_state state, const char *message) {
    request->is_over = true;
    request->move->is_requested = false;
    move_set_state(request->move, state, message);
    moves_wake(request->moves);
}

void request_ended(struct slot_moves *moves, struct slot_move *move) {
    ASSERT_PARKED();
    struct slot_request *request = find(moves, move);
    if (move->state == MOVE_FAILED) {
        request->due_ms = next_time_ms(request);
    } else {
        finish(request, move->state, NULL);
    }
}

uint32_t requests_cancel(struct slot_moves *moves, const struct bytes *name, const char *message) {
    ASSERT_PARKED();
    uint32_t count = 0;
    for (struct slot_request *request = moves->requests; request != NULL; request = request->next) {
        if (request->is_over || request->due_ms == 0 ||
            (name != NULL && !bytes_equal_text(*name, request->move->name)))
            continue;
        finish(request, MOVE_CANCELLED, message);
        count++;
    }
    return count;
}

/* -- on the node's loop -- */

static void ask_again(struct slot_request *request, const char *message) {
    move_set_state(request->move, MOVE_FAILED, message);
    request->due_ms = next_time_ms(request);
    log_notice("Import of slots from %.40s (%s): %s; trying again", request->move->source.text,
               node_client_address(request->moves->cluster, &request->move->source).text, message);
}

static void on_login(void *arg, const struct reply *reply) {
    struct slot_request *request = arg;
    if (request->is_over || !node_client_is_refused(reply)) return;
    resp_client_close(request->client);
    request->client = NULL;
    ask_again(request, "The source refuses the login");
}

static void on_closed(void *arg, int reason) {
    struct slot_request *request = arg;
    request->client = NULL;
    // When the source has agreed, the connection is no longer needed.
    if (request->is_over || request->due_ms == 0 || request->move->state != MOVE_WAITS) return;
    struct buffer message = {0};
    node_client_blame(request->moves->cluster, &request->move->source, node_client_cause(reason),
                      &message);
    buffer_append_u8(&message, '\0');
    ask_again(request, (const char *)message.data);
    buffer_deinit(&message);
}

static void on_answer(void *arg, const struct reply *reply) {
    struct slot_request *request = arg;
    char message[256];
    snprintf(message, sizeof(message), "The source refuses: %.*s", BYTES_PRINTED(reply->text));
    if (node_client_is_other_kind(reply))
        snprintf(message, sizeof(message), "The source " NODE_IS_OTHER_KIND);
    resp_client_close(request->client);
    request->client = NULL;
    if (!request->is_over && reply->kind == REPLY_ERROR) ask_again(request, message);
}

/* Who has the slots now. Returns why they can't come from one node, or NULL. */
static const char *find_source(const struct slot_request *request, struct node_id *out) {
    struct cluster *cluster = request->moves->cluster;
    const char *error = NULL;
    bool has_source = false;
    cluster_lock(cluster);
    for (unsigned slot = 0; slot < BUS_SLOT_COUNT && error == NULL; slot++) {
        struct bus_slot_view view;
        if (!slot_set_has(&request->move->slots, slot)) continue;
        bus_slot_view(cluster->bus, (uint16_t)slot, &view);
        if (!view.has_owner) {
            error = "A slot has no owner any more";
        } else if (has_source && !node_id_equal(&view.owner, out)) {
            error = "The slots have different owners now";
        }
        has_source = true;
        *out = view.owner;
    }
    cluster_unlock(cluster);
    return error;
}

static void ask_source(struct slot_request *request) {
    static const struct resp_client_events events = {.closed = on_closed};
    struct slot_move *move = request->move;
    struct node_id source;
    const char *error = find_source(request, &source);
    if (error != NULL) {
        finish(request, MOVE_FAILED, error);
        return;
    }
    if (node_id_equal(&source, &move->target)) { // Somebody else has moved them here meanwhile.
        finish(request, MOVE_DONE, NULL);
        return;
    }
    move->retries = request->attempts++;
    move->source = source;
    move->started_ms = clock_wall_ms();
    move_set_state(move, MOVE_WAITS, NULL);
    request->due_ms = clock_monotonic_ms() + SILENCE_MS;
    const struct node_client_options options = {
        .events = &events, .on_login = on_login, .arg = request};
    request->client = moves_connect(request->moves, &source, options);
    if (request->client == NULL) return on_closed(request, errno);
    struct slot_words words;
    char target[NODE_ID_LENGTH + 1];
    bytes_to_text(bytes_of(move->target.text, NODE_ID_LENGTH), target, sizeof(target));
    slot_words_init(
        &words, (const char *const[]){"CLUSTER", "SYNCSLOTS", "REQUEST", move->name, target, NULL},
        &move->slots);
    resp_client_send(request->client, words.argv, words.argc, on_answer, request);
    slot_words_deinit(&words);
}

static void request_free(struct slot_request *request) {
    resp_client_close(request->client);
    mem_free(request);
}

void requests_tend(struct slot_moves *moves) {
    uint64_t now_ms = clock_monotonic_ms();
    for (struct slot_request **link = &moves->requests; *link != NULL;) {
        struct slot_request *request = *link;
        if (!request->is_over && request->due_ms != 0 && now_ms >= request->due_ms) {
            resp_client_close(request->client);
            request->client = NULL;
            ask_source(request);
        }
        if (!request->is_over) {
            link = &request->next;
            continue;
        }
        *link = request->next;
        request_free(request);
    }
}

void requests_destroy(struct slot_moves *moves) {
    while (moves->requests != NULL) {
        struct slot_request *request = moves->requests;
        moves->requests = request->next;
        request_free(request);
    }
}
