/* `--check-system`: checks the settings of the machine that could slow this server down or end it.
 *
 * The checks have the names that operators know from redis-server. The advice fits this server,
 * which does not fork to save.
 */
#pragma once

#include <stdbool.h>

/* Prints a line for each check, `[overcommit]...OK`, with advice for those that failed. Takes some
 * milliseconds. True: all checks passed. */
bool system_check_print(void);
