#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/rng.h"
#include "server/index/fixture.h"
#include "server/index/text/tokenizer.h"

static void put_numbered(struct fixture *fixture, unsigned i, unsigned round) {
    char key[16];
    char values[96];
    snprintf(key, sizeof(key), "k%u", i);
    snprintf(values, sizeof(values), "t=all w%u;g=r%u-%u;n=%u", (i + round) % 50, round, i,
             i * round % 997);
    fixture->head.expires_at_ms = (i + round) % 3;
    cr_assert_null(fixture_put(fixture, key, values));
}

Test(index, memory_returns_after_rewrites_and_removals) {
    enum { COUNT = 5000, ROUNDS = 6 };
    struct fixture old = fixture_open("SCHEMA t TEXT g TAG n NUMERIC");
    struct fixture fresh = fixture_open("SCHEMA t TEXT g TAG n NUMERIC");
    for (unsigned i = 0; i < COUNT * ROUNDS; i++)
        put_numbered(&old, i * 617 % COUNT, 1 + i / COUNT);
    for (unsigned i = 0; i < COUNT; i++)
        put_numbered(&fresh, i, ROUNDS);
    cr_assert_eq(index_digest(old.index), index_digest(fresh.index));
    cr_assert_lt(index_info(old.index).total_bytes, index_info(fresh.index).total_bytes * 11 / 10);
    put_numbered(&fresh, 7, 1);
    cr_assert_neq(index_digest(old.index), index_digest(fresh.index));

    for (struct index_entry entry = {0}; index_next(fresh.index, entry.number, &entry);
         entry.number++)
        cr_assert(index_remove(old.index, entry.key));
    struct index_info info = index_info(old.index);
    cr_assert_arr_eq(&info, &(struct index_info){0}, sizeof(info));
    fixture_close(&old);
    fixture_close(&fresh);
}

Test(index, marked_documents_are_purged_beside_other_changes) {
    enum { COUNT = 5000 };
    struct fixture purged = fixture_open("SCHEMA t TEXT g TAG n NUMERIC");
    struct fixture model = fixture_open("SCHEMA t TEXT g TAG n NUMERIC");
    struct rng rng;
    rng_seed(&rng, 1);
    for (unsigned round = 0; round < 4; round++) {
        // Puts come first, then marks, and then both between the steps of the removal.
        for (unsigned i = 0; i < COUNT * (1 + round) || index_remove_expired(purged.index, 0, NULL);
             i++) {
            char key[16];
            unsigned number = (unsigned)rng_below(&rng, COUNT);
            snprintf(key, sizeof(key), "k%u", number);
            if (i < COUNT || (i >= COUNT * (1 + round) && i % 4 > 0)) {
                put_numbered(&purged, number, i % 2);
                put_numbered(&model, number, i % 2);
            } else {
                index_mark_expired(purged.index, bytes_of_text(key));
                index_remove(model.index, bytes_of_text(key));
            }
            if (i % 200 > 0) continue;
            struct index *base = purged.index;
            purged.index = index_create_overlay(base);
            cr_assert_str_eq(fixture_find(&purged, "\"all w7\""),
                             fixture_find(&model, "\"all w7\""));
            index_destroy(purged.index);
            purged.index = base;
        }
        cr_assert_eq(index_digest(purged.index), index_digest(model.index));
        cr_assert_eq(index_info(purged.index).posting_count, index_info(model.index).posting_count);
    }
    fixture_close(&purged);
    fixture_close(&model);
}

Test(index, keeps_values_only_if_it_has_them) {
    struct fixture fixture = fixture_open("SCHEMA n NUMERIC t TEXT g TAG");
    struct index_entry entry;
    fixture.head.digests.of[DIGEST_TEXT] = 7;
    fixture_put(&fixture, "k", "n=1;t=red fox;g=a");
    fixture.head.kept_kinds = 1u << DIGEST_TEXT;
    fixture_put(&fixture, "k", "n=2;g=b");
    cr_assert_str_eq(fixture_find(&fixture, "\"red fox\" @n:[2 2] @g:{b} -@g:{a}"), "k");
    fixture.head.digests.of[DIGEST_TEXT] = 8;
    fixture_put(&fixture, "k", "n=3");
    cr_assert(index_find(fixture.index, BYTES_LITERAL("k"), &entry));
    cr_assert_eq(entry.expires_at_ms, PLACEHOLDER_EXPIRY_MS);
    cr_assert_eq(entry.digests.of[DIGEST_TEXT], 0);
    fixture_close(&fixture);
}

Test(index, the_fast_path_cuts_words_as_the_tokenizer_does) {
    struct buffer spelled = {0};
    size_t fast_count = 0;
    for (unsigned i = 0; i < 256 * 20 * 2; i++) {
        uint8_t bytes[] = "AZaz09_AZaz09_AZaz09";
        size_t position = i / 256 % 20;
        bytes[position] = (uint8_t)i;
        struct bytes text = bytes_of(bytes, i < 256 * 20 ? sizeof(bytes) : position + 1);
        uint8_t word[PLAIN_WORD_BYTES];
        size_t len = tokenizer_plain_word(text, word);
        if (len == 0) continue;
        fast_count++;
        buffer_clear(&spelled);
        tokenizer_spell(bytes_of(bytes, tokenizer_word_length(text)), SPELL_WORD, &spelled);
        cr_assert(bytes_equal(bytes_of(word, len), buffer_view(&spelled)), "%u", i);
    }
    cr_assert_gt(fast_count, 2000);
    buffer_deinit(&spelled);
}

Test(index, cached_stems_are_those_of_each_language) {
    struct fixture fixtures[] = {fixture_open("SCHEMA t TEXT"), fixture_open("SCHEMA t TEXT")};
    for (unsigned i = 0; i < 2 * SCHEMA_LANGUAGE_COUNT; i++) {
        analyzer_destroy(fixtures[1].analyzer);
        fixtures[1].analyzer = analyzer_create();
        for (size_t j = 0; j < ARRAY_COUNT(fixtures); j++) {
            fixtures[j].head.language = i / 2;
            fixture_put(&fixtures[j], "k",
                        "t=happy dying skies chair internationalizations Häuser überraschungen "
                        "книгами chevaux");
        }
        cr_assert_eq(index_digest(fixtures[0].index), index_digest(fixtures[1].index));
    }
    fixture_close(&fixtures[0]);
    fixture_close(&fixtures[1]);
}

static bool append_text(void *out, struct bytes text) {
    buffer_append_format(out, "[%.*s]", BYTES_PRINTED(text));
    return true;
}

static bool append_key(void *out, const struct index_entry *entry) {
    return append_text(out, entry->key);
}

Test(index, lists_stale_documents_by_their_latest_expiry_times) {
    struct fixture fixture = fixture_open("SCHEMA t TEXT");
    const struct {
        const char *key;
        int64_t at_ms;
    } puts[] = {{"a", 20}, {"b", 10}, {"c", 5}, {"c", 21}, {"d", 5}, {"d", 0}};
    for (size_t i = 0; i < ARRAY_COUNT(puts); i++) {
        fixture.head.expires_at_ms = puts[i].at_ms;
        fixture_put(&fixture, puts[i].key, "");
    }
    index_each_stale(fixture.index, 20, append_key, &fixture.answer);
    cr_assert_str_eq(fixture_answer(&fixture), "[b][a]");
    fixture_close(&fixture);
}

Test(index, lists_the_tags_of_one_field_and_scope) {
    struct fixture fixture = fixture_open("SCHEMA g TAG INDEXEMPTY h TAG");
    fixture_put(&fixture, "a", "g= New York ,b,;h=other");
    fixture.head.slot = 1;
    fixture_put(&fixture, "b", "g=hidden,B");
    struct index_scope scope = {.slots = &(struct slot_set){{1}}};
    index_visit_tags(fixture.index, 0, &scope, append_text, &fixture.answer);
    cr_assert_str_eq(fixture_answer(&fixture), "[][b][new york]");
    cr_assert_eq(index_count(fixture.index, &scope), 1);
    fixture_close(&fixture);
}

Test(index, refuses_bad_values) {
    struct fixture fixture =
        fixture_open("SCHEMA n NUMERIC p GEO v VECTOR FLAT 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2");
    const char *bad[] = {"n=",   "n=nan",   "n= 1",   "n=1 ", "p=1",
                         "p=1,", "p=181,0", "p=0,86", "v=abc"};
    const char *good[] = {"n=+1", "n=1e3", "n=-inf", "p=1,2", "p=1, 2", "p=1 2", "v=ab"};
    for (size_t i = 0; i < ARRAY_COUNT(bad); i++)
        cr_expect_not_null(fixture_put(&fixture, "k", bad[i]), "%s", bad[i]);
    for (size_t i = 0; i < ARRAY_COUNT(good); i++)
        cr_expect_null(fixture_put(&fixture, "k", good[i]), "%s", good[i]);
    fixture_close(&fixture);
}

Test(index, refuses_a_document_beyond_the_limits) {
    struct fixture fixture = fixture_open("SCHEMA g TAG");
    struct buffer *values = &fixture.answer;
    buffer_append_text(values, "g=");
    for (int64_t i = 0; i <= ANALYZER_TERMS_MAX; i++) {
        buffer_append_i64(values, i);
        buffer_append_u8(values, ',');
    }
    cr_assert_str_eq(fixture_put(&fixture, "k", fixture_answer(&fixture)),
                     "The document has more than 1048576 different terms");
    memset(buffer_reserve(values, ANALYZER_BYTES_MAX), 'x', ANALYZER_BYTES_MAX);
    values->len = strlen("g=") + ANALYZER_BYTES_MAX + 1;
    cr_assert_str_eq(fixture_put(&fixture, "k", fixture_answer(&fixture)),
                     "The indexed values exceed 64 MB");
    cr_assert_null(fixture_put(&fixture, "k", "g=small"));
    fixture_close(&fixture);
}

/* The postings of these tags have codes of one, two and three bytes. */
Test(index, tags_of_any_density_can_be_rewritten) {
    enum { COUNT = 20000 };
    struct fixture fixtures[] = {fixture_open("SCHEMA g TAG"), fixture_open("SCHEMA g TAG")};
    struct rng rng;
    rng_seed(&rng, 1);
    for (unsigned i = 0; i < 2 * COUNT; i++) {
        char key[16];
        char values[16];
        snprintf(key, sizeof(key), "%u", i % COUNT);
        snprintf(values, sizeof(values), "g=%d", __builtin_clzll(rng_next(&rng) | 1));
        fixture_put(&fixtures[0], key, values);
        if (i >= COUNT) fixture_put(&fixtures[1], key, values);
    }
    cr_assert_eq(index_digest(fixtures[0].index), index_digest(fixtures[1].index));
    fixture_close(&fixtures[0]);
    fixture_close(&fixtures[1]);
}
