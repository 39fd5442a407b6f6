/* Lets a test make a command take as long as it wants: parsing this one number hangs. */
#include <stdlib.h>
#include <string.h>

#include "tests/world/library/libc.h"
#include "tests/world/library/machine.h"

#define SLOW_NUMBER "7.7e77"

EXPORT double strtod(const char *text, char **out_end) {
    if (machine != NULL && strcmp(text, SLOW_NUMBER) == 0)
        machine_await_permission(++machine->parses_begun, &machine->parses_allowed);
    return REAL(strtod)(text, out_end);
}
