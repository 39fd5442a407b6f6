/* Filters of VSIM: expressions about an element's attributes, which are a JSON object.
 *
 *     .year >= 1980 and (.genre in ["drama", "crime"] or not .seen)
 *
 * A filter has numbers, texts in either kind of quotes, lists of both, and fields of the object. From
 * the weakest: or ||, and &&, comparisons and `in`, + -, * / %, **, not !. An element without a field
 * that the filter names does not match. True and false are 1 and 0. Texts are equal to texts
 * as such; in all else a text is the number that it is, or 0.
 *
 * What a filter costs is bounded by its length, FILTER_MAX_BYTES, and by that of the attributes.
 */
#pragma once

#include <stdbool.h>

#include "server/base/bytes.h"
#include "server/base/compiler.h"

#define FILTER_MAX_BYTES ((size_t)64 * 1024)

/* What filter_create allocates for a text of this length. */
size_t filter_needed_bytes(size_t text_len);

struct filter;

/* NULL when the text is no filter; *out_near is then the part of the text that an error names. The
 * text must stay as long as the filter. */
MUST_USE struct filter *filter_create(struct bytes text, struct bytes *out_near);
void filter_destroy(struct filter *filter); /* NULL is fine. */

bool filter_matches(const struct filter *filter, struct bytes attributes);
