/* usage: scenario_test FILE...     runs scenarios: see scenario.h
 *
 *   DUNLIN_SIM_TRACE=1    prints everything that happens
 *   DUNLIN_SIM_DIGEST=1   prints the digest of each scenario: see scripts/sim-digest
 */
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/scenario.h"

int main(int argc, char **argv) {
    int broken = 0;
    for (int i = 1; i < argc; i++) {
        bool is_fine = scenario_run(argv[i], getenv("DUNLIN_SIM_TRACE") != NULL,
                                    getenv("DUNLIN_SIM_DIGEST") != NULL);
        printf("%s: %s\n", argv[i], is_fine ? "fine" : "BROKEN");
        broken += !is_fine;
    }
    return broken > 0;
}
