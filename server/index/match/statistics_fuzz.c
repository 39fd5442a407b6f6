/* Any bytes are statistics or are refused, and any statistics give finite scores. */
#include <math.h>

#include "server/base/check.h"
#include "server/index/fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool has_finite_score(UNUSED void *arg, const struct hit *hit) {
    return isfinite(hit->score);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct statistics *statistics = statistics_create();
    if (statistics_add_encoded(statistics, bytes_of(data, size))) {
        struct fixture fixture = fixture_open("SCHEMA t TEXT");
        statistics_encode(statistics, &fixture.answer);
        ASSERT(statistics_add_encoded(statistics, buffer_view(&fixture.answer)));

        fixture_put(&fixture, "k", "t=x");
        struct query *query = fixture_parse(&fixture, BYTES_LITERAL("x"));
        struct matcher_options options = {.scorer = size % (SCORER_DOCSCORE + 1),
                                          .statistics = statistics,
                                          .visit = has_finite_score};
        ASSERT(index_match(fixture.index, query, &options, &(struct matcher_result){0}) ==
               MATCHER_DONE);
        query_destroy(query);
        fixture_close(&fixture);
    } else {
        ASSERT(statistics_size(statistics).document_count == 0);
    }
    statistics_destroy(statistics);
    return 0;
}
