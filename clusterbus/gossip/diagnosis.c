/* Names sick nodes and links for the operator. Nothing here changes what the bus does. */
#include "clusterbus/gossip/gossip.h"

#define REPEAT_MS 60000u /* The log file names one node at most this often. */
/* Two processes with one id displace each other's links at every redial, which is far more often. */
#define DUPLICATE_MS 5000u

bool node_is_cut_off_from_me(const struct bus *bus, const struct node *node) {
    return node_state(node) != NODE_ALIVE &&
           bus->now_ms - node_vouched_ms(node) <= bus->config.node_timeout_ms;
}

/* A failure has its own messages. */
bool node_answers_late(const struct bus *bus, const struct node *node) {
    return node != bus->myself && node_state(node) == NODE_ALIVE &&
           node_grade(bus, node) >= GRADE_OFTEN_LATE;
}

void diagnosis_note_voucher(struct bus *bus, struct node *node, const struct node *voucher) {
    struct node_timing *timing = &node->timing;
    timing->vouched_ms = bus->now_ms;
    if (node_state(node) == NODE_ALIVE || bus->now_ms - timing->explained_ms < REPEAT_MS) return;
    timing->explained_ms = bus->now_ms;
    bus_log(bus, LOG_LEVEL_WARNING,
            "This node can't reach node " ID_FORMAT " (%s:%u), but both reach node " ID_FORMAT
            ". Check the network between the first two.",
            node->id.text, node->ip, node->port, voucher->id.text);
}

void diagnosis_note_pong(struct bus *bus, struct node *node) {
    struct node_timing *timing = &node->timing;
    if (!node_answers_late(bus, node) || bus->now_ms - timing->explained_ms < REPEAT_MS) return;
    timing->explained_ms = bus->now_ms;
    bus_log(bus, LOG_LEVEL_WARNING,
            "Node " ID_FORMAT " (%s:%u) often answers late. It is slow or overloaded, or the path "
            "to it is congested or loses packets.",
            node->id.text, node->ip, node->port);
}

bool node_is_duplicated(const struct bus *bus, const struct node *node) {
    return node->processes.duplicate_ms != 0 &&
           bus->now_ms - node->processes.duplicate_ms <= DUPLICATE_MS;
}

/* After a restart, the previous process's packets may still arrive on its old links. But it can't
 * send on a link that was opened after its successor had appeared. */
void diagnosis_note_process(struct bus *bus, struct node *node, const struct link *link,
                            uint64_t incarnation) {
    struct node_processes *its = &node->processes;
    if (incarnation == 0 || incarnation == its->latest) return;
    bool has_returned = incarnation == its->previous;
    if (has_returned && link->created_ms <= its->changed_ms) return;
    its->previous = its->latest;
    its->latest = incarnation;
    its->changed_ms = bus->now_ms;
    if (!has_returned) return;
    its->duplicate_ms = bus->now_ms;
    if (bus->now_ms - its->explained_ms < REPEAT_MS) return;
    its->explained_ms = bus->now_ms;
    bus_log(bus, LOG_LEVEL_WARNING,
            "Two processes use the ID of node " ID_FORMAT " (%s:%u). Stop the one that runs from a "
            "copy of the other's directory.",
            node->id.text, node->ip, node->port);
}
