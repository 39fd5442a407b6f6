/* Hosts, and the links between them.
 *
 * Each direction between two hosts is a link of its own. A packet waits in the queue of its host's
 * uplink and then in that of the link, and arrives after the link's delay. A lost packet arrives
 * too, but only after TCP's retransmission timeout. Within a host, packets arrive at once.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { HOSTS_MAX = 128 };

struct link_settings {
    int64_t delay_ns;    /* In one direction. A random tenth is added. */
    int64_t bytes_per_s; /* 0: no limit. */
    int64_t queue_bytes; /* A connection that has data under way adds none to a longer queue. */
    int64_t loss_ppm;
    int64_t is_cut; /* Packets vanish. */
};

struct link {
    struct link_settings settings;
    uint64_t idle_ns; /* When the last byte of its queue will have been sent. */
};

struct host {
    uint32_t address; /* IPv4, in host byte order. */
    bool is_on;
    struct link uplink;
    struct link links[HOSTS_MAX]; /* To each other host. */
};

struct links {
    uint32_t host_count;
    struct host hosts[HOSTS_MAX];
};

/* Creates host 0, which has the driver. */
void links_init(void);
/* Returns its index, or -1 if there are too many. */
int links_add_host(void);
/* The host that is on and has this address, or -1. */
int links_find_host(uint32_t address);

/* Queues a packet, and returns when it arrives unless the link is cut by then. */
uint64_t links_send(uint32_t source, uint32_t target, size_t bytes);
bool links_is_congested(uint32_t source, uint32_t target);
/* How much is sent as one packet. Slow links get small ones, so that connections share them. */
size_t links_packet_bytes(uint32_t source, uint32_t target);
uint64_t links_round_trip_ns(uint32_t source, uint32_t target);
bool links_is_cut(uint32_t source, uint32_t target);
