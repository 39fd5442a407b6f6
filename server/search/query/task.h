/* A shard's side of a query: the service that the fan-out calls. Its state is the struct search. */
#pragma once

#include "server/fanout/fanout.h"

extern const struct fanout_service search_service;
