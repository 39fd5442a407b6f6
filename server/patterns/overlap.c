/* Which patterns match the keys of others. The only wildcard of a pattern is `*`. */
#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/minmax.h"
#include "server/patterns/patterns_internal.h"

enum { STAR = 256, SYMBOLS_MAX = 2 * KEY_SAMPLE_NAME_MAX + 1 };

/* A glob without its escapes. */
struct symbols {
    uint16_t items[SYMBOLS_MAX];
    size_t count;
    bool has_star;
};

/* A glob that is too long, which no server sends, is cut and ends with a wildcard. */
static void read_symbols(struct bytes glob, struct symbols *out) {
    out->count = 0;
    out->has_star = false;
    for (size_t at = 0; at < glob.len && out->count < SYMBOLS_MAX; at++) {
        bool is_star = glob.data[at] == '*' || out->count == SYMBOLS_MAX - 1;
        if (glob.data[at] == '\\' && at + 1 < glob.len) at++;
        out->items[out->count++] = is_star ? STAR : glob.data[at];
        out->has_star |= is_star;
    }
}

/* Only a wildcard of `general` can match a wildcard of `specific`. */
static bool covers(const struct symbols *general, const struct symbols *specific) {
    size_t at = 0;
    size_t after_star = 0; // 0: no wildcard has been passed.
    size_t resume = 0;
    for (size_t next = 0; next < specific->count;) {
        if (at < general->count && general->items[at] == STAR) {
            after_star = ++at;
            resume = next;
        } else if (at < general->count && general->items[at] == specific->items[next]) {
            at++;
            next++;
        } else if (after_star > 0) {
            at = after_star;
            next = ++resume;
        } else {
            return false;
        }
    }
    while (at < general->count && general->items[at] == STAR)
        at++;
    return at == general->count;
}

/* Whether some name matches both. Between their outer wildcards, a name can contain the pieces of
 * both, so only the beginnings and the ends must agree. */
static bool intersect(const struct symbols *a, const struct symbols *b) {
    if (!a->has_star) return covers(b, a);
    if (!b->has_star) return covers(a, b);
    for (size_t i = 0; a->items[i] != STAR && b->items[i] != STAR; i++) {
        if (a->items[i] != b->items[i]) return false;
    }
    for (size_t i = 1; a->items[a->count - i] != STAR && b->items[b->count - i] != STAR; i++) {
        if (a->items[a->count - i] != b->items[b->count - i]) return false;
    }
    return true;
}

bool pattern_covers(struct bytes general, struct bytes specific) {
    // Most pairs differ in their first byte.
    if (general.len > 0 && specific.len > 0 && general.data[0] != '*' &&
        general.data[0] != specific.data[0])
        return false;
    struct symbols outer;
    struct symbols inner;
    read_symbols(general, &outer);
    read_symbols(specific, &inner);
    return covers(&outer, &inner);
}

void pattern_list_find_overlaps(struct pattern_list *list) {
    struct symbols own;
    struct symbols other;
    for (uint32_t index = 0; index < list->count; index++) {
        struct pattern *pattern = &list->items[index];
        ASSERT(pattern->except == NULL);
        read_symbols(pattern->glob, &own);
        for (uint32_t i = 0; own.has_star && i < list->count; i++) {
            if (list->items[i].db != pattern->db) continue;
            read_symbols(list->items[i].glob, &other);
            // To exclude a more general glob would leave nothing.
            if (!intersect(&own, &other) || covers(&other, &own)) continue;
            uint32_t count = pattern->except_count++;
            if ((count & (count - 1)) == 0)
                pattern->except = mem_realloc(pattern->except,
                                              max_u64(1, 2 * (uint64_t)count) * sizeof(uint32_t));
            pattern->except[count] = i;
        }
    }
}
