/* A host of sessions for unit tests (waiting/session_host.h): no sockets, no threads.
 *
 * The test acts as all workers. A posted function lies in the mailbox of its worker until the test
 * runs that worker, and a blocked session times out when the test advances the time. So the test
 * decides in which order things happen, and is deterministic.
 *
 *     struct test_host *host = test_host_create(2);
 *     struct session *reader = test_host_connect(host, 0);
 *     struct session *writer = test_host_connect(host, 1);
 *     ... the reader's command blocks; the writer's command serves it ...
 *     test_host_run(host);
 *     cr_assert_str_eq(test_host_sent(reader), "*2 $1 k $1 v");
 */
#pragma once

#include "server/dispatch/session/session.h"
#include "server/waiting/session_host.h"

struct test_host;

struct test_host *test_host_create(uint32_t worker_count);
/* Disconnects all sessions and runs what is still posted, with a session of NULL, so that it can
 * free its argument. */
void test_host_destroy(struct test_host *host);

/* For the module under test. */
struct session_host *test_host_sessions(struct test_host *host);

/* The calling thread is this worker's from now on. At first it is that of worker 0. */
void test_host_play(struct test_host *host, uint32_t worker);

/* A client of the worker, whose user may do everything. Owned by the host. */
struct session *test_host_connect(struct test_host *host, uint32_t worker);

/* Ends the connection: functions that are posted to the session are called with NULL. Modules that
 * keep state for the session must have removed it before. */
void test_host_disconnect(struct test_host *host, struct session *session);

/* The client has hung up, and only the kernel knows (session_host_has_left). */
void test_host_hang_up(struct session *session);

/* A module asked for the session's end. It is connected until the test disconnects it. */
bool test_host_is_closed(const struct session *session);

/* What the session was sent since the last call, with a space for each line end except the last.
 * Valid until the next call for this session. */
const char *test_host_sent(struct session *session);

/* Runs the functions that were posted to one worker, in order, including those that they post to
 * the same worker. The calling thread acts as that worker meanwhile. */
void test_host_run_worker(struct test_host *host, uint32_t worker);
/* Runs all workers in turn until every mailbox is empty. */
void test_host_run(struct test_host *host);

/* Advances the time: the functions of sessions whose block times out are called. */
void test_host_pass_time(struct test_host *host, uint64_t ms);

/* All reasons that session_host_wake has been called with. */
uint32_t test_host_woken_reasons(const struct test_host *host);
