/* A condition on one label: `n=v`, `n=(v,w)` or `n=`, or the same with `!=`. */
#pragma once

#include "server/types/timeseries/core/labels.h"

/* The bytes are borrowed from the filter's text. */
struct filter {
    struct bytes name;
    struct bytes values;
    bool is_list; /* Commas separate the values. */
    bool takes_any_value;
    bool is_negated;
};

bool filter_parse(struct bytes text, struct filter *out);

/* Whether the label index can list the series that pass. */
static inline bool filter_is_matcher(const struct filter *filter) {
    return !filter->is_negated && !filter->takes_any_value;
}

/* Takes the next value from `rest`, which begins as the filter's `values`. False at the end. */
bool filter_take_value(const struct filter *filter, struct bytes *rest, struct bytes *out);

bool filter_passes(const struct filter *filter, struct bytes labels);
