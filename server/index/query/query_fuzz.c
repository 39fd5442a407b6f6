/* Any text is a query or a printable error. A query can be explained, highlighted and run. */
#include <math.h>

#include "server/base/check.h"
#include "server/index/fixture.h"
#include "server/index/query/markup.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool count_hit(void *count, const struct hit *hit) {
    ASSERT(!isnan(hit->score));
    ++*(uint64_t *)count;
    return true;
}

static void run(struct fixture *fixture, const struct query *query, enum scorer scorer) {
    uint64_t count = 0;
    struct matcher_options options = {.scorer = scorer, .visit = count_hit, .visit_arg = &count};
    struct matcher_result result;
    ASSERT(index_match(fixture->index, query, &options, &result) == MATCHER_DONE);
    ASSERT(index_match(fixture->index, query, &(struct matcher_options){0}, &result) ==
           MATCHER_DONE);
    ASSERT(result.total == count);

    struct bytes text = BYTES_LITERAL("The red fox runs, é\xff\\");
    struct markup markup = {.tags = &(struct highlight_tags){0}};
    ASSERT(query_mark_up(query, &markup, fixture->analyzer, text, text.len, &fixture->answer));
    ASSERT(bytes_equal(buffer_view(&fixture->answer), text));
    // Fragments never overlap, so a summary without separators is no longer than its text.
    markup.summary =
        &(struct summary_format){.fragment_count = 2, .context_words = (uint32_t)count % 4};
    ASSERT(query_mark_up(query, &markup, fixture->analyzer, text, text.len, &fixture->answer));
    query_explain(query, &fixture->answer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static struct fixture fixture;
    if (fixture.index == NULL) {
        fixture = fixture_open(
            "SCHEMA t TEXT INDEXEMPTY b TEXT NOSTEM g TAG INDEXEMPTY INDEXMISSING n NUMERIC p GEO "
            "v VECTOR HNSW 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2 x TAG NOINDEX");
        fixture_put(&fixture, "a", "t=red fox runs x y;b=é y x;g=x,red;n=1;p=1,1;v=ab");
        fixture_put(&fixture, "b", "t=;t=x x;g=;n=-2;n=inf;v=cd");
        fixture_put(&fixture, "c", "");
    }
    struct bytes text = bytes_of(data, size);
    const struct bytes params[] = {
        BYTES_LITERAL("q"), BYTES_LITERAL("10"), BYTES_LITERAL("e"), {0}, BYTES_LITERAL("s"), text};
    for (unsigned dialect = 1; dialect <= 2; dialect++) {
        fixture.source = (struct query_source){.dialect = dialect,
                                               .params = params,
                                               .param_count = ARRAY_COUNT(params) / 2,
                                               .has_slop = size % 2};
        struct query *query = fixture_parse(&fixture, text);
        ASSERT((query == NULL) == (fixture.answer.len > 0));
        ASSERT(strcspn(fixture_answer(&fixture), "\r\n") == fixture.answer.len);
        if (query != NULL) run(&fixture, query, size % (SCORER_DOCSCORE + 1));
        query_destroy(query);
    }
    fixture.source = (struct query_source){0};
    return 0;
}
