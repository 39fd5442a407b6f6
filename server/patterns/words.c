/* Decides which of the words at one position of some names are structure, and which are data.
 *
 * `cart` and `profile` are structure, and `alice` and `bob` are data, but only their statistics
 * distinguish them. The words at a position are data if there are many of them. Fewer are enough if each
 * has only one key, or if the same words follow them all, as in `tenant:acme:orders`. Even then a word
 * is kept if it has a large share of the keys, of the memory or of the time.
 */
#include "server/base/minmax.h"
#include "server/patterns/patterns_internal.h"

enum {
    SIMILAR_MAX = 12, /* So many words stay although they look like the values of one variable. */
    SIBLINGS_MIN = 4, /* A successor is shared if it follows so many different words. */
    SHORT_WORD_MAX = 2,
    RANDOM_ID_MIN = 7,
    LONG_ID_MIN = 12,
};
#define LARGE_SHARE 0.04f /* Somewhat below the 5 % that a report must not miss. */
#define FAMILY_SHARE 0.0025f

struct census {
    struct sampled_name *const *names;
    uint32_t name_count;
    const struct word_rules *rules;
    struct tally words;
    struct tally successors; /* For each word that follows: how many different words it follows. */
    uint32_t id_count;       /* Names without a piece. */
    size_t id_len;           /* Of the field of one such name. */

    /* Without the words that are there by chance: */
    uint32_t word_count;
    uint32_t occurrences;
    uint32_t rare_count;     /* Words that are repeated, but not frequent. */
    uint32_t frequent_count; /* Words with WORD_EVIDENCE_MIN occurrences. */
    uint32_t frequent_occurrences;
    float share;
    bool shares_successors;
};

static float share_of(const struct census *census, const struct tally_entry *word) {
    float key_share = word->keys / (float)census->rules->all_keys;
    return key_share > word->share ? key_share : word->share;
}

static size_t separators_len(struct bytes text) {
    size_t len = 0;
    while (len < text.len && byte_is_separator(text.data[len]))
        len++;
    return len;
}

/* Random identifiers contain short words and separators, too. */
static bool is_chance(const struct census *census, const struct tally_entry *word) {
    const struct sampled_name *name = census->names[word->first];
    const struct bytes piece = name_piece(name);
    const enum word_position position = census->rules->position;
    size_t word_start = separators_len(piece);
    bool is_short = piece.len - word_start <= SHORT_WORD_MAX;
    bool is_frequent = word->count >= WORD_EVIDENCE_MIN;
    bool is_common = word->count >= census->name_count / 16;
    // One sampled name can't show that the other keys that it stands for have the same word.
    if (word->count == 1 && word->keys > 1.5f && position != WORD_FIRST && word_start < piece.len)
        return true;
    if (position == WORD_FIRST || position == WORD_INNER) {
        if (census->id_count <= census->name_count / 2) return false;
        // A token that happens to look like a word, with all the keys that share it.
        if (!is_common && census->id_len >= LONG_ID_MIN && word->share < LARGE_SHARE &&
            text_field_len(name_rest(name)) == census->id_len)
            return true;
        if (!text_is_plain(name_rest(name))) return !is_frequent || (is_short && !is_common);
        // Some identifiers happen to have no digit.
        return word->count == 1 && word->share < LARGE_SHARE && census->id_len >= RANDOM_ID_MIN &&
               text_field_len(name_rest(name)) == census->id_len;
    }
    if (text_has_binary(name->text))
        return !is_frequent || (is_short && word->count < census->name_count / 4);
    if (word->count == census->name_count) return false;
    if (is_short) return !is_common || (!is_frequent && word_start < piece.len);
    return word->count == 1 && !byte_is_strong_separator(piece.data[0]);
}

/* The hash of the separators and the word that follow the piece; 0 if no word follows. */
static uint64_t successor_of(const struct sampled_name *name) {
    struct bytes rest = bytes_from(name_rest(name), name->piece_len);
    size_t len = separators_len(rest);
    if (len == 0 || len == rest.len) return 0;
    struct token token = token_at(bytes_from(rest, len));
    if (token.kind != TOKEN_WORD && token.kind != TOKEN_STEM) return 0;
    return tally_hash(bytes_part(rest, 0, len + token.len));
}

static void count_successors(struct census *census) {
    struct tally pairs = {0};
    uint32_t followed_count = 0;
    for (uint32_t i = 0; i < census->name_count; i++) {
        const struct sampled_name *name = census->names[i];
        uint64_t successor = name->piece_len == 0 ? 0 : successor_of(name);
        if (successor == 0) continue;
        followed_count++;
        uint32_t pair = tally_add(&pairs, successor * 31 + name->branch, i);
        if (pairs.entries[pair].count == 1) tally_add(&census->successors, successor, i);
    }
    census->shares_successors = pairs.count >= SIBLINGS_MIN * census->successors.count &&
                                pairs.count >= census->word_count / 2 &&
                                followed_count > census->occurrences / 2;
    tally_deinit(&pairs);
}

static bool has_shared_successor(const struct census *census, const struct tally_entry *word) {
    return census->shares_successors &&
           tally_count_of(&census->successors, successor_of(census->names[word->first])) >=
               SIBLINGS_MIN;
}

static bool starts_family(const struct census *census, const struct tally_entry *word) {
    float share = share_of(census, word);
    if (census->word_count <= census->rules->few_max || share >= LARGE_SHARE) return true;
    if (has_shared_successor(census, word)) return false;
    if (word->count >= WORD_EVIDENCE_MIN)
        return share >= FAMILY_SHARE || census->frequent_count <= census->rules->few_max;
    return share >= FAMILY_SHARE && share * (float)census->word_count >= 8 * census->share;
}

static bool is_structure(const struct census *census, const struct tally_entry *word) {
    const struct word_rules *rules = census->rules;
    if (rules->position == WORD_FIRST) return starts_family(census, word);
    if (census->word_count <= min_u64(SIMILAR_MAX, rules->few_max)) return true;
    if (has_shared_successor(census, word)) return false;
    if (rules->position == WORD_AFTER_WORDS) return word->count >= census->name_count / 8;
    if (census->word_count <= rules->few_max) {
        // Of the single keys of a job queue, the one that has filled up keeps its name.
        bool stands_out = word->share >= LARGE_SHARE &&
                          word->share * (float)census->word_count >= 4 * census->share;
        return census->occurrences > census->word_count || stands_out;
    }
    if (word->count >= 3 && share_of(census, word) >= LARGE_SHARE) return true;
    // Some families of keys, among many single keys. Popular values have a tail of repeated ones.
    bool has_tail = census->rare_count > max_u64(SIMILAR_MAX, census->frequent_count / 2);
    return word->count >= WORD_EVIDENCE_MIN && !has_tail &&
           census->frequent_count <= rules->few_max &&
           census->frequent_occurrences > census->occurrences / 2;
}

/* Leaves the index of its word in each name's branch, and a branch of 1 in each word that is not
 * there by chance. */
static void count_words(struct census *census) {
    for (uint32_t i = 0; i < census->name_count; i++) {
        struct sampled_name *name = census->names[i];
        if (name->piece_len == 0 && census->id_count++ == 0)
            census->id_len = text_field_len(name_rest(name));
        if (name->piece_len == 0) continue;
        name->branch = tally_add(&census->words, tally_hash(name_piece(name)), i);
        census->words.entries[name->branch].keys += name->keys;
        census->words.entries[name->branch].share += name->share;
    }
    for (uint32_t i = 0; i < census->words.count; i++) {
        struct tally_entry *word = &census->words.entries[i];
        if (is_chance(census, word)) continue;
        word->branch = 1;
        census->word_count++;
        census->occurrences += word->count;
        census->share += share_of(census, word);
        census->rare_count += word->count > 1 && word->count < WORD_EVIDENCE_MIN;
        if (word->count < WORD_EVIDENCE_MIN) continue;
        census->frequent_count++;
        census->frequent_occurrences += word->count;
    }
}

uint32_t words_choose(struct sampled_name *const *names, uint32_t count,
                      const struct word_rules *rules) {
    struct census census = {.names = names, .name_count = count, .rules = rules};
    count_words(&census);
    if (census.word_count > min_u64(SIMILAR_MAX, rules->few_max)) count_successors(&census);
    uint32_t branch_count = 0;
    for (uint32_t i = 0; i < census.words.count; i++) {
        struct tally_entry *word = &census.words.entries[i];
        if (word->branch != 0) word->branch = is_structure(&census, word) ? ++branch_count : 0;
    }
    for (uint32_t i = 0; i < count; i++)
        names[i]->branch =
            names[i]->piece_len == 0 ? 0 : census.words.entries[names[i]->branch].branch;
    tally_deinit(&census.words);
    tally_deinit(&census.successors);
    return branch_count;
}
