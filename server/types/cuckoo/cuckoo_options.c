/* The defaults and the limit of cuckoo filters. */
#include "server/types/cuckoo/cuckoo_internal.h"

const struct option cuckoo_option_rows[] = {
    {
        .name = "cf-initial-size",
        .field = OPTION_UINT(struct data_type_options, cf_initial_size),
        .range = {.initial = 1024, .min = 2, .max = FILTER_CAPACITY_MAX},
        .live = true,
        .doc = "Capacity, in items, of a new cuckoo filter whose command names none: at least "
               "twice cf-bucket-size. Each item takes one byte.",
    },
    {
        .name = "cf-bucket-size",
        .field = OPTION_UINT(struct data_type_options, cf_bucket_size),
        .range = {.initial = 2, .min = 1, .max = CUCKOO_BUCKET_SIZE_MAX},
        .live = true,
        .doc = "Entries in each bucket of a new cuckoo filter whose command names no number. "
               "Larger buckets let a table get fuller, but each entry adds up to 0.8 percent of "
               "false positives.",
    },
    {
        .name = "cf-max-iterations",
        .field = OPTION_UINT(struct data_type_options, cf_max_iterations),
        .range = {.initial = 20, .min = 1, .max = CUCKOO_ITERATIONS_MAX},
        .live = true,
        .doc = "How many entries an item may displace before a table counts as full, for a new "
               "cuckoo filter whose command names no number. More let a table get fuller, and make "
               "adding slower.",
    },
    {
        .name = "cf-expansion-factor",
        .field = OPTION_UINT(struct data_type_options, cf_expansion_factor),
        .range = {.initial = 1, .min = 0, .max = FILTER_EXPANSION_MAX},
        .live = true,
        .doc =
            "Factor between the sizes of consecutive tables, for a new cuckoo filter whose command "
            "names none. It is rounded up to a power of two; 0: a full filter refuses items.",
    },
    {
        .name = "cf-max-expansions",
        .field = OPTION_UINT(struct data_type_options, cf_max_expansions),
        .range = {.initial = 32, .min = 1, .max = CUCKOO_TABLES_MAX},
        .live = true,
        .doc = "A cuckoo filter with this many tables refuses the commands that add items, except "
               "its primary's. Each table adds false positives and time.",
    },
};
const uint32_t cuckoo_option_count = ARRAY_COUNT(cuckoo_option_rows);

const char *cuckoo_options_conflict(const struct data_type_options *options) {
    if (options->cf_initial_size >= 2 * options->cf_bucket_size) return NULL;
    return "cf-initial-size must be at least twice cf-bucket-size";
}
