#define OPENSSL_SUPPRESS_DEPRECATED
#include <stdio.h>
#include <stdlib.h>

#include <openssl/crypto.h>
#include <openssl/sha.h>

#include "server/acl/rules_internal.h"
#include "server/base/crc.h"
#include "server/base/mem.h"

/* -- life -- */

struct acl_user *user_create(struct bytes name, const struct rule_set *rules) {
    struct acl_user *user = mem_alloc_zero(sizeof(*user));
    user->name = bytes_copy_text(name);
    user->name_len = name.len;
    selector_init(&user->root, rules);
    return user;
}

static void forget_selectors(struct acl_user *user) {
    for (uint32_t i = 0; i < user->selector_count; i++)
        selector_deinit(&user->selectors[i]);
    mem_free(user->selectors);
    user->selectors = NULL;
    user->selector_count = 0;
}

static void forget_contents(struct acl_user *user) {
    text_list_clear(&user->passwords);
    selector_deinit(&user->root);
    forget_selectors(user);
}

void user_destroy(struct acl_user *user) {
    if (user == NULL) return;
    forget_contents(user);
    mem_free(user->counters);
    mem_free(user->name);
    mem_free(user);
}

static void add_selector_take(struct acl_user *user, const struct selector *selector) {
    user->selectors =
        mem_realloc(user->selectors, (user->selector_count + 1) * sizeof(*user->selectors));
    user->selectors[user->selector_count++] = *selector;
}

void user_assign(struct acl_user *user, const struct acl_user *other,
                 const struct rule_set *rules) {
    struct acl_user *copy = user_create(bytes_of(other->name, other->name_len), rules);
    selector_deinit(&copy->root);
    copy->is_on = other->is_on;
    copy->needs_no_password = other->needs_no_password;
    copy->may_do_everything = other->may_do_everything;
    copy->rules_digest = other->rules_digest;
    text_list_copy(&copy->passwords, &other->passwords);
    selector_copy(&copy->root, &other->root, rules);
    for (uint32_t i = 0; i < other->selector_count; i++) {
        struct selector selector;
        selector_copy(&selector, &other->selectors[i], rules);
        add_selector_take(copy, &selector);
    }
    user_take(user, copy);
}

void user_take(struct acl_user *user, struct acl_user *other) {
    struct acl_user old = *user;
    *user = *other;
    user->name = old.name;
    user->name_len = old.name_len;
    user->counters = old.counters;
    user->share = old.share;
    user->connections = old.connections;
    forget_contents(&old);
    mem_free(other->name);
    mem_free(other);
}

bool user_name_is_valid(struct bytes name) {
    return rule_is_one_word(name);
}

/* -- passwords -- */

void user_hash_password(struct bytes password, char out[PASSWORD_HEX + 1]) {
    uint8_t digest[SHA256_DIGEST_LENGTH];
    SHA256_CTX
    state; // SHA256() looks the algorithm up each time, which takes longer than the hash.
    SHA256_Init(&state);
    SHA256_Update(&state, password.data, password.len);
    SHA256_Final(digest, &state);
    OPENSSL_cleanse(&state, sizeof(state));
    for (int i = 0; i < PASSWORD_HEX; i++)
        out[i] = "0123456789abcdef"[digest[i / 2] >> (i % 2 == 0 ? 4 : 0) & 15];
    out[PASSWORD_HEX] = '\0';
}

static bool is_hash(struct bytes text) {
    if (text.len != PASSWORD_HEX) return false;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (!((c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'))) return false;
    }
    return true;
}

/* Every password is compared, and each comparison takes the same time. */
static uint64_t tag_of(const char *hash) {
    char start[17] = {0};
    memcpy(start, hash, sizeof(start) - 1);
    return strtoull(start, NULL, 16) | 1;
}

uint64_t user_password_tag(struct bytes password) {
    char hash[PASSWORD_HEX + 1];
    user_hash_password(password, hash);
    return tag_of(hash);
}

bool user_has_password_tag(const struct acl_user *user, uint64_t tag) {
    for (uint32_t i = 0; i < user->passwords.count; i++) {
        if (tag_of(user->passwords.items[i]) == tag) return true;
    }
    return false;
}

uint64_t user_find_password(const struct acl_user *user, struct bytes password) {
    char hash[PASSWORD_HEX + 1];
    user_hash_password(password, hash);
    bool is_found = false;
    for (uint32_t i = 0; i < user->passwords.count; i++)
        is_found |= CRYPTO_memcmp(user->passwords.items[i], hash, PASSWORD_HEX) == 0;
    return is_found ? tag_of(hash) : 0;
}

static const char *apply_password(struct acl_user *user, struct bytes rule) {
    char hash[PASSWORD_HEX + 1];
    char kind = (char)rule.data[0];
    struct bytes text = bytes_from(rule, 1);
    if (kind == '>' || kind == '<') {
        user_hash_password(text, hash);
        text = bytes_of(hash, PASSWORD_HEX);
    } else if (!is_hash(text)) {
        return "The password hash must be exactly 64 characters and contain only lowercase "
               "hexadecimal characters";
    }
    if (kind == '>' || kind == '#') {
        if (!text_list_has(&user->passwords, text)) text_list_add(&user->passwords, text);
        user->needs_no_password = false;
        return NULL;
    }
    for (uint32_t i = 0; i < user->passwords.count; i++) {
        if (!bytes_equal_text(text, user->passwords.items[i])) continue;
        text_list_remove(&user->passwords, i);
        return NULL;
    }
    return "The password you are trying to remove from the user does not exist";
}

/* -- rules -- */

static void reset(struct acl_user *user, const struct rule_set *rules) {
    forget_contents(user);
    user->is_on = user->needs_no_password = false;
    selector_init(&user->root, rules);
}

static bool apply_word(struct acl_user *user, const struct rule_set *rules, struct bytes rule) {
    if (bytes_equal_text_nocase(rule, "on")) {
        user->is_on = true;
    } else if (bytes_equal_text_nocase(rule, "off")) {
        user->is_on = false;
    } else if (bytes_equal_text_nocase(rule, "nopass")) {
        user->needs_no_password = true;
        text_list_clear(&user->passwords);
    } else if (bytes_equal_text_nocase(rule, "resetpass")) {
        user->needs_no_password = false;
        text_list_clear(&user->passwords);
    } else if (bytes_equal_text_nocase(rule, "sanitize-payload") ||
               bytes_equal_text_nocase(rule, "skip-sanitize-payload")) {
        // Words that older files contain. They have no effect: RESTORE always checks payloads.
    } else if (bytes_equal_text_nocase(rule, "clearselectors")) {
        forget_selectors(user);
    } else if (bytes_equal_text_nocase(rule, "reset")) {
        reset(user, rules);
    } else {
        return false;
    }
    return true;
}

/* "(+get ~key)". *out_word is the last word that was tried. */
static const char *apply_selector(struct acl_user *user, const struct rule_set *rules,
                                  struct bytes rule, struct bytes *out_word) {
    struct bytes rest = bytes_of(rule.data + 1, rule.len - 2);
    struct selector selector;
    selector_init(&selector, rules);
    const char *problem = NULL;
    while (problem == NULL) {
        while (rest.len > 0 && byte_is_blank(rest.data[0]))
            rest = bytes_from(rest, 1);
        if (rest.len == 0) break;
        size_t len = 0;
        while (len < rest.len && !byte_is_blank(rest.data[len]))
            len++;
        *out_word = bytes_of(rest.data, len);
        // In a file it would be taken for the selector's end.
        problem = rest.data[len - 1] == ')'
                      ? "Syntax error"
                      : selector_apply(&selector, rules, bytes_of(rest.data, len));
        rest = bytes_from(rest, len);
    }
    if (problem != NULL) {
        selector_deinit(&selector);
    } else {
        add_selector_take(user, &selector);
    }
    return problem;
}

static const char *apply_rule(struct acl_user *user, const struct rule_set *rules,
                              struct bytes rule, struct bytes *out_word) {
    *out_word = rule;
    if (apply_word(user, rules, rule)) return NULL;
    if (rule.len > 0 && memchr("><#!", rule.data[0], 4) != NULL) return apply_password(user, rule);
    if (rule.len > 1 && rule.data[0] == '(') return apply_selector(user, rules, rule, out_word);
    if (bytes_start_with(rule, "role=") || bytes_start_with(rule, "role:"))
        return "Dunlin has no ACL roles: give the user the role's rules, in parentheses";
    return selector_apply(&user->root, rules, rule);
}

/* A selector may have come as several words; they are one again in `out`. Returns how many it took,
 * 0 when its end is missing. */
static uint32_t join_selector(const struct bytes *words, uint32_t count, struct buffer *out) {
    for (uint32_t i = 0; i < count; i++) {
        if (i > 0) buffer_append_u8(out, ' ');
        buffer_append_bytes(out, words[i]);
        if (words[i].len > 0 && words[i].data[words[i].len - 1] == ')') return i + 1;
    }
    return 0;
}

/* The error of a file goes to the log. A password may lack its '>', so only a word that begins like a
 * rule, or that has nothing but small letters like a keyword, is shown there. */
static bool may_be_password(struct bytes word) {
    word = bytes_from(word, bytes_start_with(word, "("));
    bool is_rule =
        (word.len > 0 && strchr("+-~%&@", word.data[0]) != NULL) || bytes_start_with(word, "db=");
    for (size_t i = 0; i < word.len; i++) {
        uint8_t byte = word.data[i];
        if (is_rule ? byte == '>' || byte == '#' : (byte < 'a' || byte > 'z') && byte != '-')
            return true;
    }
    return false;
}

static int shown_len(struct bytes word) {
    return (int)(word.len < 256 ? word.len : 256);
}

/* `number` counts the rules from 1. */
static void explain_plainly(struct buffer *error, const char *problem, uint32_t number,
                            struct bytes word) {
    if (may_be_password(word))
        buffer_append_format(error, "%s (rule %u, which may be a password)", problem, number);
    else
        buffer_append_format(error, "%s (rule %u, '%.*s')", problem, number, shown_len(word),
                             (const char *)word.data);
}

static bool does_everything(const struct selector *selector) {
    return selector->has_all_commands && selector->has_all_keys && selector->has_all_channels &&
           selector->has_all_databases;
}

static void derive(struct acl_user *user) {
    user->may_do_everything = does_everything(&user->root);
    for (uint32_t i = 0; i < user->selector_count; i++)
        user->may_do_everything |= does_everything(&user->selectors[i]);
}

static void measure(struct acl_user *user) {
    struct buffer text = {0};
    user_describe(user, &text);
    user->rules_len = text.len;
    user->rules_digest = crc64(0, buffer_view(&text));
    user->rules_count = 1;
    for (size_t i = 0; i < text.len; i++)
        user->rules_count += text.data[i] == ' ';
    buffer_deinit(&text);
}

bool user_apply(struct acl_user *user, const struct rule_set *rules, const struct bytes *words,
                uint32_t count, bool is_plain, struct buffer *error) {
    struct buffer joined = {0};
    bool is_fine = true;
    for (uint32_t i = 0, number = 1; i < count && is_fine; number++) {
        struct bytes rule = words[i];
        uint32_t taken = 1;
        if (rule.len > 0 && rule.data[0] == '(') {
            buffer_clear(&joined);
            taken = join_selector(words + i, count - i, &joined);
            rule = buffer_view(&joined);
        }
        struct bytes word = words[i];
        const char *problem = taken == 0 ? "Unmatched parenthesis in acl selector"
                                         : apply_rule(user, rules, rule, &word);
        is_fine = problem == NULL;
        if (taken == 0 && !(is_plain && may_be_password(word))) {
            buffer_append_format(error, "%s starting at '%.*s'.", problem, shown_len(word),
                                 (const char *)word.data);
        } else if (!is_fine && is_plain) {
            explain_plainly(error, problem, number, word);
        } else if (!is_fine) {
            buffer_append_format(error, "Error in ACL SETUSER modifier '%.*s': %s", shown_len(rule),
                                 (const char *)rule.data, problem);
        }
        i += taken;
    }
    buffer_deinit(&joined);
    derive(user);
    measure(user);
    return is_fine;
}

/* -- checks -- */

/* If several selectors deny, reports the reason of the one whose checks got furthest. */
enum access_verdict user_check(const struct acl_user *user, const struct access_request *request,
                               uint32_t *out_argument) {
    *out_argument = 0;
    enum access_verdict nearest = selector_check(&user->root, request, out_argument);
    for (uint32_t i = 0; nearest != ACCESS_GRANTED && i < user->selector_count; i++) {
        uint32_t argument = 0;
        enum access_verdict verdict = selector_check(&user->selectors[i], request, &argument);
        bool is_nearer = verdict > nearest || (verdict == nearest && argument > *out_argument);
        if (verdict != ACCESS_GRANTED && !is_nearer) continue;
        nearest = verdict;
        *out_argument = argument;
    }
    return nearest;
}

bool user_allows_channel(const struct acl_user *user, struct bytes name, bool is_pattern) {
    if (selector_allows_channel(&user->root, name, is_pattern)) return true;
    for (uint32_t i = 0; i < user->selector_count; i++) {
        if (selector_allows_channel(&user->selectors[i], name, is_pattern)) return true;
    }
    return false;
}

/* -- text -- */

void user_describe(const struct acl_user *user, struct buffer *out) {
    buffer_append_format(out, "user %s %s ", user->name, user->is_on ? "on" : "off");
    if (user->needs_no_password) buffer_append_text(out, "nopass ");
    for (uint32_t i = 0; i < user->passwords.count; i++)
        buffer_append_format(out, "#%s ", user->passwords.items[i]);
    selector_describe(&user->root, out);
    for (uint32_t i = 0; i < user->selector_count; i++) {
        buffer_append_text(out, " (");
        selector_describe(&user->selectors[i], out);
        buffer_append_u8(out, ')');
    }
}

bool user_has_same_rules(const struct acl_user *user, const struct acl_user *other) {
    struct buffer text = {0};
    user_describe(user, &text);
    size_t len = text.len;
    user_describe(other, &text);
    bool is_same = bytes_equal(bytes_of(text.data, len), bytes_from(buffer_view(&text), len));
    buffer_deinit(&text);
    return is_same;
}
