/* The channel on which sentinels announce themselves. Data nodes recognise sentinels by it. */
#pragma once

#define SENTINEL_HELLO_CHANNEL "__sentinel__:hello"
