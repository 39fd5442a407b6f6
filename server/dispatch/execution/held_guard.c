/* The variable has a file of its own because guard.c calls modules that use it. */
#include "server/dispatch/execution/guard_internal.h"

_Thread_local struct guard *held_guard;
