/* Builds the EVAL command for --eval. */
#pragma once

#include <stdbool.h>

#include "server/base/compiler.h"
#include "tools/client/word_list.h"

/* Turns `key1 key2 , arg1 arg2` into EVAL with the script that `path` holds; a pipe will do, too.
 * False, and `words` unchanged, when it can't be read; standard error has the reason. */
MUST_USE bool script_command_make(const char *path, struct word_list *words);

/* If the command carries Lua source (EVAL, SCRIPT LOAD, FUNCTION LOAD), drops its byte order mark.
 * A source that servers accept stays as it is, and so keeps its SHA1; other arguments are never
 * changed. False when it is UTF-16 or UTF-32; standard error has the reason. */
MUST_USE bool script_command_prepare(struct word_list *words);
