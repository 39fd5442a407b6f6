/* STANDBY: the commands by which a follower fills a standby cluster (docs/internals/spec/standby.md). */
#pragma once

struct module;
extern const struct module standby_module;
