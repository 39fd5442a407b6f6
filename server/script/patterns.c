/* Pattern matching for strings: find, match, gmatch and gsub of Lua 5.1.
 *
 * Lua's own matcher recurses for each quantifier and cannot be interrupted: a long pattern
 * overflows the stack, and a short one can backtrack for years. This matcher keeps its backtracking
 * stack in the interpreter's scratch buffer, which is subject to the memory limit, and counts its
 * steps.
 *
 * As in Lua, a zero byte ends the pattern, and a syntax error is raised only when the matcher
 * reaches it.
 */
#include <ctype.h>
#include <string.h>

#include "server/script/script_internal.h"

enum {
    CAPTURES_MAX = 32,
    WATCH_STEPS = 1000000,
    /* Limit of backtracking steps in one call, plus some for each byte of the text. Patterns that
     * people write need at most quadratic time; others may need exponential time. */
    LONG_PATTERN = 1000,
    STEPS_MAX = 1000000000,
    STEPS_OF_LONG_MAX = 50000000,
    STEPS_A_BYTE = 64,
    CAPTURE_OPEN = -1,     /* Special capture lengths: not closed yet, */
    CAPTURE_POSITION = -2, /* and a position capture, "()". */
};

struct capture {
    const uint8_t *begin;
    ptrdiff_t len;
};

/* Entries of the backtracking stack: alternatives to try, and captures to undo on the way. */
enum choice_kind {
    CHOICE_SHORTER, /* A greedy repetition gives back one byte. */
    CHOICE_LONGER,  /* A lazy repetition takes one more byte. */
    CHOICE_OPENED,  /* Undo: the last capture was opened. */
    CHOICE_CLOSED,  /* Undo: capture `index` was closed. */
};

struct choice {
    enum choice_kind kind;
    int index;
    const uint8_t *item; /* The repeated item. */
    const uint8_t *rest; /* The pattern after it. */
    const uint8_t *at;
    const uint8_t *least; /* Minimum length of a greedy repetition. */
};

struct matcher {
    lua_State *lua;
    const uint8_t *text;
    const uint8_t *end;
    struct scratch *choices;
    uint32_t steps; /* Steps until the next script_watch. */
    uint64_t left;  /* Steps that are left for this call. */
    int count;      /* Number of captures. */
    struct capture captures[CAPTURES_MAX];
};

static inline void step(struct matcher *matcher, size_t count) {
    if (LIKELY(matcher->steps > count)) {
        matcher->steps -= (uint32_t)count;
        return;
    }
    uint64_t taken = WATCH_STEPS + count;
    if (taken <= matcher->left) {
        matcher->left -= taken;
    } else if (!script_must_finish()) {
        luaL_error(matcher->lua, "pattern too complex");
    }
    matcher->steps = WATCH_STEPS;
    script_watch(matcher->lua);
}

/* -- matching one byte -- */

static inline bool fits_letter(uint8_t byte, uint8_t letter) {
    bool fits;
    switch (letter | ('a' - 'A')) {
    case 'a':
        fits = isalpha(byte) != 0;
        break;
    case 'c':
        fits = iscntrl(byte) != 0;
        break;
    case 'd':
        fits = byte >= '0' && byte <= '9';
        break;
    case 'l':
        fits = islower(byte) != 0;
        break;
    case 'p':
        fits = ispunct(byte) != 0;
        break;
    case 's':
        fits = isspace(byte) != 0;
        break;
    case 'u':
        fits = isupper(byte) != 0;
        break;
    case 'w':
        fits = isalnum(byte) != 0;
        break;
    case 'x':
        fits = isxdigit(byte) != 0;
        break;
    case 'z':
        fits = byte == 0;
        break;
    default:
        return letter == byte;
    }
    return letter < 'a' ? !fits : fits;
}

/* The set from its '[' to `last`, its ']'. */
static inline bool fits_set(uint8_t byte, const uint8_t *set, const uint8_t *last) {
    bool is_negated = set[1] == '^';
    for (const uint8_t *at = set + (is_negated ? 2 : 1); at < last; at++) {
        bool fits;
        if (*at == '%') {
            at++;
            fits = fits_letter(byte, *at);
        } else if (at[1] == '-' && at + 2 < last) {
            fits = at[0] <= byte && byte <= at[2];
            at += 2;
        } else {
            fits = *at == byte;
        }
        if (fits) return !is_negated;
    }
    return is_negated;
}

/* The end of a single-byte item: a byte, '%' and a byte, or a set. */
static const uint8_t *item_end(struct matcher *matcher, const uint8_t *item) {
    if (*item == '%') {
        if (item[1] == '\0') luaL_error(matcher->lua, "malformed pattern (ends with '%%')");
        return item + 2;
    }
    if (*item != '[') return item + 1;
    const uint8_t *at = item + (item[1] == '^' ? 2 : 1);
    do { // The first byte belongs to the set, also when it is ']'.
        if (*at == '\0') luaL_error(matcher->lua, "malformed pattern (missing ']')");
        at += at[0] == '%' && at[1] != '\0' ? 2 : 1;
    } while (*at != ']');
    return at + 1;
}

static inline bool fits(const struct matcher *matcher, const uint8_t *at, const uint8_t *item,
                        const uint8_t *behind) {
    if (at >= matcher->end) return false;
    switch (*item) {
    case '.':
        return true;
    case '%':
        return fits_letter(*at, item[1]);
    case '[':
        return fits_set(*at, item, behind - 1);
    default:
        return *item == *at;
    }
}

/* The end of the run of matching bytes. */
static const uint8_t *skip_fitting(const struct matcher *matcher, const uint8_t *at,
                                   const uint8_t *item, const uint8_t *behind) {
    if (*item == '.') return matcher->end;
    while (fits(matcher, at, item, behind))
        at++;
    return at;
}

static bool allows_none(uint8_t quantifier) {
    return quantifier == '*' || quantifier == '?' || quantifier == '-';
}

/* The byte that starts every match of this pattern; -1: there is none. */
static int first_byte(const uint8_t *pattern) {
    switch (*pattern) {
    case '\0':
    case '(':
    case ')':
    case '.':
    case '[':
    case '$':
        return -1;
    case '%':
        if (!ispunct(*++pattern)) return -1;
        break;
    default:
        break;
    }
    return allows_none(pattern[1]) ? -1 : pattern[0];
}

/* -- backtracking -- */

static inline void push_choice(struct matcher *matcher, const struct choice *choice) {
    memcpy(scratch_reserve(matcher->choices, sizeof(*choice)), choice, sizeof(*choice));
    matcher->choices->len += sizeof(*choice);
}

/* Finds the next shorter repetition after which the rest may match. False: there is none. */
static void give_back(struct matcher *matcher, struct choice *choice) {
    const uint8_t *before = choice->at--;
    int wanted = first_byte(choice->rest + (*choice->rest == ')'));
    while (wanted >= 0 && choice->at > choice->least && *choice->at != wanted)
        choice->at--;
    step(matcher, (size_t)(before - choice->at));
}

/* Finds the next longer repetition after which the rest may match. False: there is none. */
static bool take_more(struct matcher *matcher, struct choice *choice) {
    const uint8_t *before = choice->at;
    const uint8_t *behind = item_end(matcher, choice->item);
    if (!fits(matcher, choice->at, choice->item, behind)) return false;
    choice->at++;
    int wanted = first_byte(choice->rest + (*choice->rest == ')'));
    while (wanted >= 0 && choice->at < matcher->end && *choice->at != wanted) {
        if (!fits(matcher, choice->at, choice->item, behind)) return false;
        choice->at++;
    }
    step(matcher, (size_t)(choice->at - before));
    return true;
}

/* Backtracks to the latest alternative: returns the positions to continue from. False when none is
 * left. */
static bool take_choice(struct matcher *matcher, const uint8_t **out_at, const uint8_t **out_rest) {
    struct scratch *choices = matcher->choices;
    while (choices->len > 0) {
        struct choice choice;
        step(matcher, 1);
        choices->len -= sizeof(choice);
        memcpy(&choice, choices->data + choices->len, sizeof(choice));
        switch (choice.kind) {
        case CHOICE_OPENED:
            matcher->count--;
            continue;
        case CHOICE_CLOSED:
            matcher->captures[choice.index].len = CAPTURE_OPEN;
            continue;
        case CHOICE_SHORTER:
            give_back(matcher, &choice);
            if (choice.at > choice.least) push_choice(matcher, &choice);
            break;
        case CHOICE_LONGER:
            if (!take_more(matcher, &choice)) continue;
            push_choice(matcher, &choice);
            break;
        }
        *out_at = choice.at;
        *out_rest = choice.rest;
        return true;
    }
    return false;
}

/* -- items -- */

static void open_capture(struct matcher *matcher, const uint8_t *at, ptrdiff_t len) {
    if (matcher->count >= CAPTURES_MAX) luaL_error(matcher->lua, "too many captures");
    matcher->captures[matcher->count++] = (struct capture){.begin = at, .len = len};
    push_choice(matcher, &(struct choice){.kind = CHOICE_OPENED});
}

static void close_capture(struct matcher *matcher, const uint8_t *at) {
    int index = matcher->count - 1;
    while (index >= 0 && matcher->captures[index].len != CAPTURE_OPEN)
        index--;
    if (index < 0) luaL_error(matcher->lua, "invalid pattern capture");
    matcher->captures[index].len = at - matcher->captures[index].begin;
    push_choice(matcher, &(struct choice){.kind = CHOICE_CLOSED, .index = index});
}

/* "%bxy": a balanced run from an x to its y. NULL: it does not match. */
static const uint8_t *skip_balanced(struct matcher *matcher, const uint8_t *at,
                                    const uint8_t *pair) {
    if (pair[0] == '\0' || pair[1] == '\0') luaL_error(matcher->lua, "unbalanced pattern");
    if (at >= matcher->end || *at != pair[0]) return NULL;
    size_t depth = 1;
    for (const uint8_t *next = at + 1; next < matcher->end; next++) {
        if (*next == pair[1]) {
            if (--depth > 0) continue;
            step(matcher, (size_t)(next - at));
            return next + 1;
        }
        if (*next == pair[0]) depth++;
    }
    step(matcher, (size_t)(matcher->end - at));
    return NULL;
}

/* "%f[set]": a border where the set begins to match. Zeros lie beyond both ends of the text. */
static bool is_frontier(const struct matcher *matcher, const uint8_t *at, const uint8_t *set,
                        const uint8_t *behind) {
    uint8_t before = at == matcher->text ? 0 : at[-1];
    uint8_t here = at == matcher->end ? 0 : *at;
    return !fits_set(before, set, behind - 1) && fits_set(here, set, behind - 1);
}

/* "%1": the text of a capture again. NULL: it does not match. */
static const uint8_t *skip_captured(struct matcher *matcher, const uint8_t *at, uint8_t digit) {
    int index = digit - '1';
    if (index < 0 || index >= matcher->count || matcher->captures[index].len == CAPTURE_OPEN)
        luaL_error(matcher->lua, "invalid capture index");
    const struct capture *capture = &matcher->captures[index];
    if (capture->len < 0 || matcher->end - at < capture->len) return NULL;
    step(matcher, (size_t)capture->len);
    if (memcmp(at, capture->begin, (size_t)capture->len) != 0) return NULL;
    return at + capture->len;
}

/* A shorter repetition before `rest` can't match where a longer one has failed. */
static bool is_pattern_end(const uint8_t *rest) {
    rest += *rest == ')';
    return rest[*rest == '$'] == '\0';
}

/* Matches an item with its quantifier, and pushes the alternatives. Returns the new position in the
 * text, or NULL. */
static const uint8_t *match_repeated(struct matcher *matcher, const uint8_t *at,
                                     const uint8_t *item, const uint8_t **inout_rest) {
    const uint8_t *behind = item_end(matcher, item);
    uint8_t quantifier = *behind;
    bool has_one = fits(matcher, at, item, behind);
    bool is_quantified = quantifier == '+' || allows_none(quantifier);
    *inout_rest = is_quantified ? behind + 1 : behind;
    if (!is_quantified || (quantifier == '+' && !has_one)) return has_one ? at + 1 : NULL;
    struct choice choice = {.kind = CHOICE_SHORTER, .item = item, .rest = behind + 1, .at = at};
    if (quantifier == '-') {
        choice.kind = CHOICE_LONGER;
        push_choice(matcher, &choice);
        return at;
    }
    choice.least = quantifier == '+' ? at + 1 : at;
    if (has_one) choice.at++;
    if (has_one && quantifier != '?') choice.at = skip_fitting(matcher, choice.at, item, behind);
    step(matcher, (size_t)(choice.at - at));
    if (choice.at > choice.least && !is_pattern_end(choice.rest)) push_choice(matcher, &choice);
    return choice.at;
}

/* Matches "%b", "%f" and back references; *inout_at becomes NULL on a mismatch. Returns false for
 * any other item. */
static bool match_special(struct matcher *matcher, const uint8_t **inout_at,
                          const uint8_t **inout_rest) {
    const uint8_t *item = *inout_rest;
    if (item[1] == 'b') {
        *inout_at = skip_balanced(matcher, *inout_at, item + 2);
        *inout_rest = item + 4;
        return true;
    }
    if (item[1] == 'f') {
        if (item[2] != '[') luaL_error(matcher->lua, "missing '[' after '%%f' in pattern");
        *inout_rest = item_end(matcher, item + 2);
        if (!is_frontier(matcher, *inout_at, item + 2, *inout_rest)) *inout_at = NULL;
        return true;
    }
    if (!isdigit(item[1])) return false;
    *inout_at = skip_captured(matcher, *inout_at, item[1]);
    *inout_rest = item + 2;
    return true;
}

/* Matches the item at *inout_rest and moves past it. Returns the new position in the text, or NULL.
 */
static const uint8_t *match_item(struct matcher *matcher, const uint8_t *at,
                                 const uint8_t **inout_rest) {
    const uint8_t *item = *inout_rest;
    if (*item == '(') {
        bool is_position = item[1] == ')';
        open_capture(matcher, at, is_position ? CAPTURE_POSITION : CAPTURE_OPEN);
        *inout_rest = item + (is_position ? 2 : 1);
        return at;
    }
    if (*item == ')') {
        close_capture(matcher, at);
        *inout_rest = item + 1;
        return at;
    }
    if (*item == '$' && item[1] == '\0') {
        *inout_rest = item + 1;
        return at == matcher->end ? at : NULL;
    }
    if (*item == '%' && match_special(matcher, &at, inout_rest)) return at;
    return match_repeated(matcher, at, item, inout_rest);
}

/* Matches the whole pattern at this position: returns the end of the match, or NULL. */
static const uint8_t *match_here(struct matcher *matcher, const uint8_t *at, const uint8_t *rest) {
    matcher->count = 0;
    matcher->choices->len = 0;
    while (*rest != '\0') {
        step(matcher, 1);
        at = match_item(matcher, at, &rest);
        if (at == NULL && !take_choice(matcher, &at, &rest)) return NULL;
    }
    return at;
}

/* -- captures as values -- */

static void push_capture(struct matcher *matcher, int index, const uint8_t *begin,
                         const uint8_t *end) {
    lua_State *lua = matcher->lua;
    const struct capture whole = {.begin = begin, .len = end - begin};
    const struct capture *capture = index < matcher->count ? &matcher->captures[index] : &whole;
    if (index >= matcher->count && index > 0) luaL_error(lua, "invalid capture index");
    if (capture->len == CAPTURE_OPEN) luaL_error(lua, "unfinished capture");
    if (capture->len == CAPTURE_POSITION) {
        lua_pushinteger(lua, capture->begin - matcher->text + 1);
    } else {
        lua_pushlstring(lua, (const char *)capture->begin, (size_t)capture->len);
    }
}

/* Pushes all captures; with has_whole, the whole match when there are none. Returns the count. */
static int push_captures(struct matcher *matcher, const uint8_t *begin, const uint8_t *end,
                         bool has_whole) {
    int count = matcher->count == 0 && has_whole ? 1 : matcher->count;
    luaL_checkstack(matcher->lua, count, "too many captures");
    for (int i = 0; i < count; i++)
        push_capture(matcher, i, begin, end);
    return count;
}

/* -- the functions -- */

static struct bytes text_of(lua_State *lua, int index) {
    size_t len = 0;
    const char *text = luaL_checklstring(lua, index, &len);
    return bytes_of(text, len);
}

/* Clearing the captures would cost as much as a short match. */
static void begin_match(struct matcher *matcher, lua_State *lua, struct bytes text,
                        struct bytes pattern) {
    uint64_t steps = pattern.len > LONG_PATTERN ? STEPS_OF_LONG_MAX : STEPS_MAX;
    matcher->lua = lua;
    matcher->text = text.data;
    matcher->end = text.data + text.len;
    matcher->choices = scratch_begin(lua);
    matcher->steps = WATCH_STEPS;
    matcher->left = steps + text.len * STEPS_A_BYTE;
}

/* The start offset from argument 3, which counts from 1, or from the end when negative. */
static size_t first_offset(lua_State *lua, size_t len) {
    lua_Integer first = luaL_optinteger(lua, 3, 1);
    if (first < 0) first = first < -(lua_Integer)len ? 0 : (lua_Integer)len + first + 1;
    if (first <= 0) return 0;
    return (size_t)first - 1 > len ? len : (size_t)first - 1;
}

/* memmem first fills a table, which does not pay for a short text. */
static const uint8_t *find_bytes(struct bytes text, struct bytes wanted) {
    enum { SHORT_TEXT = 256 };
    if (wanted.len == 0) return text.data;
    if (text.len > SHORT_TEXT) return memmem(text.data, text.len, wanted.data, wanted.len);
    while (text.len >= wanted.len) {
        const uint8_t *at = memchr(text.data, wanted.data[0], text.len - wanted.len + 1);
        if (at == NULL || memcmp(at, wanted.data, wanted.len) == 0) return at;
        text = bytes_from(text, (size_t)(at - text.data) + 1);
    }
    return NULL;
}

/* Searches for a plain text. */
static int find_plain(lua_State *lua, struct bytes text, struct bytes wanted, size_t offset) {
    script_work(lua, WORK_OF_BYTES(text.len - offset));
    const uint8_t *found = find_bytes(bytes_from(text, offset), wanted);
    if (found == NULL) {
        lua_pushnil(lua);
        return 1;
    }
    lua_pushinteger(lua, found - text.data + 1);
    lua_pushinteger(lua, found - text.data + (lua_Integer)wanted.len);
    return 2;
}

/* Skips the bytes that no match can begin with, at most to the end of the text. */
static const uint8_t *next_start(struct matcher *matcher, const uint8_t *at,
                                 const uint8_t *pattern) {
    const uint8_t *item = pattern + (*pattern == '(');
    int wanted = first_byte(item);
    if (wanted >= 0) {
        const uint8_t *found = memchr(at, wanted, (size_t)(matcher->end - at));
        if (found == NULL) found = matcher->end;
        step(matcher, (size_t)(found - at));
        return found;
    }
    bool is_class = *item == '%' && item[1] != 'b' && item[1] != 'f' && !isdigit(item[1]);
    if (!is_class && *item != '[') return at;
    const uint8_t *behind = item_end(matcher, item);
    if (allows_none(*behind)) return at;
    for (; at < matcher->end && !fits(matcher, at, item, behind); at++)
        step(matcher, 1);
    return at;
}

static int search(lua_State *lua, bool is_find) {
    struct bytes text = text_of(lua, 1);
    struct bytes pattern = text_of(lua, 2);
    size_t offset = first_offset(lua, text.len);
    if (is_find &&
        (lua_toboolean(lua, 4) || strpbrk((const char *)pattern.data, "^$*+?.([%-") == NULL))
        return find_plain(lua, text, pattern, offset);
    bool is_anchored = *pattern.data == '^';
    struct matcher matcher;
    begin_match(&matcher, lua, text, pattern);
    for (const uint8_t *at = text.data + offset; at <= matcher.end; at++) {
        if (!is_anchored) at = next_start(&matcher, at, pattern.data);
        const uint8_t *end = match_here(&matcher, at, pattern.data + is_anchored);
        if (end != NULL) {
            if (!is_find) return push_captures(&matcher, at, end, true);
            lua_pushinteger(lua, at - text.data + 1);
            lua_pushinteger(lua, end - text.data);
            return push_captures(&matcher, at, end, false) + 2;
        }
        if (is_anchored) break;
    }
    lua_pushnil(lua);
    return 1;
}

static int string_find(lua_State *lua) {
    return search(lua, true);
}

static int string_match(lua_State *lua) {
    return search(lua, false);
}

/* The iterator of gmatch. Its upvalues: text, pattern, next offset. */
static int next_match(lua_State *lua) {
    struct bytes text = text_of(lua, lua_upvalueindex(1));
    struct bytes pattern = text_of(lua, lua_upvalueindex(2));
    struct matcher matcher;
    begin_match(&matcher, lua, text, pattern);
    for (const uint8_t *at = text.data + lua_tointeger(lua, lua_upvalueindex(3)); at <= matcher.end;
         at++) {
        at = next_start(&matcher, at, pattern.data);
        const uint8_t *end = match_here(&matcher, at, pattern.data);
        if (end == NULL) continue;
        lua_pushinteger(lua, end - text.data + (end == at)); // Skip a byte after an empty match.
        lua_replace(lua, lua_upvalueindex(3));
        return push_captures(&matcher, at, end, true);
    }
    return 0;
}

static int string_gmatch(lua_State *lua) {
    text_of(lua, 1);
    text_of(lua, 2);
    lua_settop(lua, 2);
    lua_pushinteger(lua, 0);
    lua_pushcclosure(lua, next_match, 3);
    return 1;
}

/* The replacement is a text, in which "%0" is the match and "%1" its first capture. */
static void add_text(struct matcher *matcher, luaL_Buffer *out, const uint8_t *begin,
                     const uint8_t *end) {
    struct bytes text = text_of(matcher->lua, 3);
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] != '%') {
            luaL_addchar(out, (char)text.data[i]);
            continue;
        }
        i++; // A zero follows the last byte.
        if (!isdigit(text.data[i])) {
            luaL_addchar(out, (char)text.data[i]);
        } else if (text.data[i] == '0') {
            luaL_addlstring(out, (const char *)begin, (size_t)(end - begin));
        } else {
            push_capture(matcher, text.data[i] - '1', begin, end);
            luaL_addvalue(out);
        }
    }
}

/* The replacement is the result of a function or a value of a table; nil or false keeps the
 * match. */
static void add_replacement(struct matcher *matcher, luaL_Buffer *out, const uint8_t *begin,
                            const uint8_t *end) {
    lua_State *lua = matcher->lua;
    if (lua_type(lua, 3) == LUA_TFUNCTION) {
        lua_pushvalue(lua, 3);
        lua_call(lua, push_captures(matcher, begin, end, true), 1);
    } else {
        push_capture(matcher, 0, begin, end);
        lua_gettable(lua, 3);
    }
    if (!lua_toboolean(lua, -1)) {
        lua_pop(lua, 1);
        lua_pushlstring(lua, (const char *)begin, (size_t)(end - begin));
    } else if (!lua_isstring(lua, -1)) {
        luaL_error(lua, "invalid replacement value (a %s)", luaL_typename(lua, -1));
    }
    luaL_addvalue(out);
}

static void replace_all(struct matcher *matcher, luaL_Buffer *out, const uint8_t *pattern,
                        int *inout_left) {
    const uint8_t *at = matcher->text;
    bool is_anchored = *pattern == '^';
    bool is_text = lua_type(matcher->lua, 3) == LUA_TSTRING;
    while (*inout_left > 0) {
        const uint8_t *start = is_anchored ? at : next_start(matcher, at, pattern);
        while (at < start)
            luaL_addchar(out, (char)*at++);
        // The callback may have used the same buffer.
        matcher->choices = scratch_begin(matcher->lua);
        const uint8_t *end = match_here(matcher, at, pattern + is_anchored);
        if (end != NULL) {
            --*inout_left;
            (is_text ? add_text : add_replacement)(matcher, out, at, end);
        }
        if (end != NULL && end > at) {
            at = end;
        } else if (at < matcher->end) {
            luaL_addchar(out, (char)*at++);
        } else {
            break;
        }
        if (is_anchored) break;
    }
    luaL_addlstring(out, (const char *)at, (size_t)(matcher->end - at));
}

static int string_gsub(lua_State *lua) {
    struct bytes text = text_of(lua, 1);
    struct bytes pattern = text_of(lua, 2);
    int type = lua_type(lua, 3);
    int limit = luaL_optint(lua, 4, (int)text.len + 1);
    int left = limit;
    luaL_argcheck(lua,
                  type == LUA_TNUMBER || type == LUA_TSTRING || type == LUA_TFUNCTION ||
                      type == LUA_TTABLE,
                  3, "string/function/table expected");
    if (type == LUA_TNUMBER) lua_tostring(lua, 3); // Converts a number to a text on the stack.
    luaL_Buffer out;
    luaL_buffinit(lua, &out);
    struct matcher matcher;
    begin_match(&matcher, lua, text, pattern);
    replace_all(&matcher, &out, pattern.data, &left);
    luaL_pushresult(&out);
    lua_pushinteger(lua, limit - left);
    return 2;
}

const luaL_Reg pattern_functions[] = {
    {"find", string_find},    {"match", string_match}, {"gmatch", string_gmatch},
    {"gfind", string_gmatch}, {"gsub", string_gsub},   {NULL, NULL},
};
