/* A listpack is searched for each element that is added. A command with many elements avoids that if
 * it knows that they differ, or that they will outgrow the listpack. */
#pragma once

#include <stdint.h>

#include "server/base/bytes.h"

enum { DISTINCT_WORDS_MIN = 24 }; /* For fewer elements the searches are cheaper. */

/* A lower bound of the number of different texts among words[0], words[step] and so on. It is nearly
 * always exact up to a `count` of 2,048; further words are not looked at. */
uint32_t distinct_words(const struct bytes *words, uint32_t count, size_t step);
