/* Measures how late a node answers (specification 4.9). The failure detector notices only silence. A
 * node that is slow or loses packets answers just often enough to pass that test.
 *
 * An answer is *late* if it takes LATE_MS longer than the shortest round trip to that node. The whole
 * wait is then added to the node's *score*. Soon after, the score begins to fall by a third of the
 * time that passes. So it grows while a node keeps this one waiting for about a quarter of the time.
 *
 * Time in which this process did not run counts against no other node. Like the detector's states, a
 * score only says when to act: a wrong one must never lose a confirmed write.
 */
#pragma once

#include "clusterbus/gossip/node_table.h"

#define LATE_MS 150u
#define RECENTLY_MS 1000u
#define WITNESSES_MAX 8u

/* ---- Scores, for any kind of wait ---- */

/* Records a wait from `since_ms` until now. A wait that goes on may be recorded repeatedly. */
void lateness_add(const struct bus *bus, struct lateness *lateness, uint64_t since_ms);
uint64_t lateness_score_ms(const struct bus *bus, const struct lateness *lateness);

/* ---- Answers to pings ---- */

/* The node's record, including a ping that is late now. For myself, it records this process's stalls. */
struct lateness node_lateness(const struct bus *bus, const struct node *node);
/* Whether a ping is unanswered, and late. */
bool node_is_late(const struct bus *bus, const struct node *node);
bool node_was_late_within(const struct bus *bus, const struct node *node, uint64_t span_ms);
/* Whether the node has been late recently, and has at least this score. */
bool node_is_often_late(const struct bus *bus, const struct node *node, uint64_t score_ms);
/* The same, but half of the score is enough after several late answers: those are not one pause. */
bool node_seems_impaired(const struct bus *bus, const struct node *node, uint64_t score_ms);
/* Whether the node has kept this one waiting for a node timeout, and for three quarters of the time. */
bool node_hardly_answers(const struct bus *bus, const struct node *node);
/* Has the node pinged at every tick for a while, since ordinary pings are too rare for a score. */
void node_watch(const struct bus *bus, struct node *node);
void node_forget_lateness(struct node *node);

void lateness_note_pong(struct bus *bus, struct node *node); /* While the ping is still open. */
void lateness_begin_step(struct bus *bus, const struct bus_input *input);
/* Whether load can't be the reason if this node answers late. */
bool i_have_spare_capacity(const struct bus *bus);

/* ---- Witnesses (witnesses.c) ----
 *
 * When two members of a shard lose contact, each would blame the other. So both ask *witnesses*: some
 * of the nodes whose votes decide a failover. */

struct witnesses {
    struct node *nodes[WITNESSES_MAX];
    uint32_t count;
};

/* Chooses witnesses other than this node and `subject`, which may be NULL. O(nodes). */
struct witnesses witnesses_choose(const struct bus *bus, const struct node *subject);
/* Whether this node and these witnesses have most votes, or are most of a full sample. */
bool witnesses_suffice(const struct bus *bus, const struct witnesses *agreeing);
/* What a witness reports to a replica that doubts this primary. */
bool witness_finds_impaired(const struct bus *bus, const struct node *primary);
