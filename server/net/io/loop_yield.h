/* For loops that outnumber their processors (adr/0217).
 *
 * A loop that sleeps is woken by the first request, and pays a whole iteration for it. One that yields
 * its processor instead runs again after the other loops, and finds all requests that came meanwhile.
 * If no other thread wants the processor, a yield returns at once.
 */
#pragma once

struct loop;

/* Makes the loop yield before it sleeps, after an iteration with several clients. Before it runs. */
void loop_yield_when_busy(struct loop *loop);
