#include "tools/cli/preferences.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "server/base/text.h"

#define SLOW_COMMAND_MS 500u

struct preferences preferences_default(bool has_typist) {
    return (struct preferences){
        .shows_hints = true,
        .shows_time_from_ms = has_typist ? SLOW_COMMAND_MS : UINT64_MAX,
    };
}

/* `:set output <style>`. False when there is no such style. */
static bool set_output(struct session *session, struct bytes name) {
    static const struct {
        const char *name;
        enum format_style style;
    } styles[] = {
        {"standard", FORMAT_STANDARD},
        {"raw", FORMAT_RAW},
        {"csv", FORMAT_CSV},
        {"json", FORMAT_JSON},
        {"quoted-json", FORMAT_QUOTED_JSON},
    };
    for (size_t i = 0; i < ARRAY_COUNT(styles); i++) {
        if (!bytes_equal_text_nocase(name, styles[i].name)) continue;
        session_set_style(session, styles[i].style);
        return true;
    }
    return false;
}

/* `:set timing always|slow|off`. */
static bool set_timing(struct preferences *preferences, struct bytes name) {
    static const char *const names[] = {"always", "slow", "off"};
    static const uint64_t from_ms[] = {0, SLOW_COMMAND_MS, UINT64_MAX};
    for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
        if (!bytes_equal_text_nocase(name, names[i])) continue;
        preferences->shows_time_from_ms = from_ms[i];
        return true;
    }
    return false;
}

/* True when `:set` understood its words. */
static bool set_one(struct preferences *preferences, struct session *session,
                    const struct word_list *words) {
    struct bytes name = words->items[1];
    bool is_hints = bytes_equal_text_nocase(name, "hints");
    bool is_multiline = bytes_equal_text_nocase(name, "multiline");
    if (is_hints || bytes_equal_text_nocase(name, "nohints")) {
        preferences->shows_hints = is_hints;
        return true;
    }
    if (is_multiline || bytes_equal_text_nocase(name, "nomultiline")) {
        preferences->joins_lines = is_multiline;
        return true;
    }
    if (bytes_equal_text_nocase(name, "nopager")) {
        session_set_pager(session, NULL);
        return true;
    }
    if (words->count < 3) return false;
    struct bytes value = words->items[2];
    if (bytes_equal_text_nocase(name, "pager")) {
        session_set_pager(session, (const char *)value.data);
        return true;
    }
    if (bytes_equal_text_nocase(name, "output")) return set_output(session, value);
    return bytes_equal_text_nocase(name, "timing") && set_timing(preferences, value);
}

void preferences_run(struct preferences *preferences, struct session *session,
                     const struct profile *profile, const struct word_list *words,
                     const char *where) {
    struct bytes name = words->items[0];
    if (bytes_equal_text_nocase(name, ":get") && words->count == 2 &&
        bytes_equal_text_nocase(words->items[1], "pubsub")) {
        printf("%d\n", session_is_subscribed(session));
    } else if (!bytes_equal_text_nocase(name, ":set") || words->count < 2) {
        printf("%sunknown %s internal command '%s'\n", where, profile->tool,
               (const char *)name.data);
    } else if (!set_one(preferences, session, words)) {
        printf("%sunknown %s preference '%s'\n", where, profile->tool,
               (const char *)words->items[1].data);
    }
    fflush(stdout);
}

static const char *environment(const char *name) {
    return getenv(name);
}

enum { FILE_BYTES_MAX = 16 << 20 };

/* False when there is no place for such a file. */
static bool find_file(const struct profile *profile, char *out, size_t cap) {
    const char *given = cli_environment(profile, environment, "RCFILE");
    const char *home = getenv("HOME");
    if (given != NULL) {
        snprintf(out, cap, "%s", given);
    } else if (home != NULL) {
        snprintf(out, cap, "%s/.%src", home, profile->dot_name);
    }
    return given != NULL || home != NULL;
}

void preferences_read(struct preferences *preferences, struct session *session,
                      const struct profile *profile) {
    char path[512];
    char where[64];
    if (!find_file(profile, path, sizeof(path))) return;
    snprintf(where, sizeof(where), ".%src: ", profile->dot_name);
    struct buffer text = {0};
    const char *reason = text_read_file(path, FILE_BYTES_MAX, TEXT_WORDS, &text);
    if (reason != NULL && errno == EILSEQ) fprintf(stderr, "%s: %s\n", path, reason);
    struct text_splitter splitter = {.syntax = TEXT_WORDS};
    struct bytes rest = buffer_view(&text);
    for (struct bytes line; reason == NULL && text_take_line(&splitter, &rest, true, &line);) {
        struct word_list words = {0};
        if (word_list_append_line(&words, line) && words.count > 0) {
            preferences_run(preferences, session, profile, &words, where);
        }
        word_list_deinit(&words);
    }
    buffer_deinit(&text);
}
