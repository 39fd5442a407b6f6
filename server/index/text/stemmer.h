/* Snowball's stems. libstemmer is loaded on first use, because linking it would cost every
 * server 650 KB of resident memory, also without an index. */
#pragma once

#include "server/base/bytes.h"

struct stemmer;

/* Whether the library can be loaded. A server does not start without it, since an index that
 * arrives from a primary or a file can't be refused. */
bool stemmer_is_installed(void);

/* Loads the library for good. False: it has gone since the start, so words may get no stems. */
MUST_USE bool stemmer_load(void);

/* For one thread at a time. A language that the library lacks has no stems. */
struct stemmer *stemmer_create(const char *language);
void stemmer_destroy(struct stemmer *stemmer); /* NULL is fine. */

/* Returns the word itself if it has no stem. The result is valid until the next call. */
struct bytes stemmer_stem(struct stemmer *stemmer, struct bytes word);
