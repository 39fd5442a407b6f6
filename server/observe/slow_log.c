#include "server/observe/slow_log.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "server/base/check.h"
#include "server/base/clock.h"
#include "server/base/ledger.h"
#include "server/base/lock_order.h"
#include "server/base/mem.h"
#include "server/base/pressure/pressure.h"
#include "server/command/secrets.h"
#include "server/observe/observe.h"

enum { NAME_BYTES_MAX = 4096, KEPT_BYTES = 1 << 20 /* Under any memory limit. */ };

/* One allocation; the bytes of the words follow it. */
struct slow_entry {
    struct slow_entry *older;
    struct slow_entry *newer;
    uint64_t id;
    uint64_t time_s; /* Unix time */
    uint64_t cost;
    char peer[64];
    struct bytes client_name;
    uint32_t word_count;
    struct bytes words[];
};

struct slow_log {
    const struct observe_options *options;
    pthread_mutex_t lock;
    struct slow_entry *newest;
    struct slow_entry *oldest;
    uint64_t count;
    uint64_t bytes;
    uint64_t max_entries;
    uint64_t next_id;
};

struct slow_log *slow_log_create(const struct observe_options *options, uint64_t max_entries) {
    struct slow_log *log = mem_alloc_zero(sizeof(*log));
    log->options = options;
    mutex_init(&log->lock, LOCK_LEAF);
    log->max_entries = max_entries;
    return log;
}

static void trim(struct slow_log *log, uint64_t max_entries) {
    uint64_t max_bytes = pressure_cap(SHARE_IDLE_CLIENTS, UINT64_MAX);
    while (log->count > max_entries || (log->bytes > max_bytes && log->bytes > KEPT_BYTES)) {
        struct slow_entry *entry = log->oldest;
        ASSERT(entry != NULL);
        log->oldest = entry->newer;
        if (log->oldest == NULL) {
            log->newest = NULL;
        } else {
            log->oldest->older = NULL;
        }
        log->count--;
        log->bytes -= mem_usable_size(entry);
        ledger_free(LEDGER_CLIENTS, entry);
    }
}

void slow_log_destroy(struct slow_log *log) {
    if (log == NULL) return;
    trim(log, 0);
    pthread_mutex_destroy(&log->lock);
    mem_free(log);
}

void slow_log_limit(struct slow_log *log, uint64_t max_entries) {
    pthread_mutex_lock(&log->lock);
    // If the log has become too long, it is cut when the next entry is added.
    log->max_entries = max_entries;
    pthread_mutex_unlock(&log->lock);
}

/* -- keeping -- */

/* Replaces a long word by its beginning and the number of missing bytes. */
static void append_word(struct buffer *out, struct bytes word, size_t max_bytes) {
    size_t len = word.len < max_bytes ? word.len : max_bytes;
    buffer_append(out, word.data, len);
    if (word.len > len) buffer_append_format(out, "... (%zu more bytes)", word.len - len);
}

struct word_places {
    struct buffer text;
    size_t *ends;
    uint32_t count;
};

static void collect_words(struct word_places *places, const struct observe_options *options,
                          const struct config *config, const struct command *row,
                          const struct bytes *argv, uint32_t argc) {
    places->count = argc < options->entry_max_words ? argc : (uint32_t)options->entry_max_words;
    places->ends = mem_alloc(places->count * sizeof(*places->ends));
    for (uint32_t i = 0; i < places->count; i++) {
        if (argc > places->count && i == places->count - 1) {
            buffer_append_format(&places->text, "... (%u more arguments)", argc - i);
        } else if (command_word_is_secret(config, row, argv, argc, i)) {
            buffer_append_text(&places->text, "(redacted)");
        } else {
            append_word(&places->text, argv[i], options->entry_max_word_bytes);
        }
        places->ends[i] = places->text.len;
    }
}

static struct slow_entry *entry_create(const struct word_places *places, struct bytes client_name) {
    size_t text_bytes = places->text.len + client_name.len;
    struct slow_entry *entry = ledger_alloc_zero(
        LEDGER_CLIENTS, sizeof(*entry) + places->count * sizeof(entry->words[0]) + text_bytes);
    uint8_t *text = (uint8_t *)&entry->words[places->count];
    if (places->text.len > 0) memcpy(text, places->text.data, places->text.len);
    size_t begin = 0;
    for (uint32_t i = 0; i < places->count; i++) {
        entry->words[i] = bytes_of(text + begin, places->ends[i] - begin);
        begin = places->ends[i];
    }
    entry->word_count = places->count;
    if (client_name.len > 0) memcpy(text + begin, client_name.data, client_name.len);
    entry->client_name = bytes_of(text + begin, client_name.len);
    return entry;
}

void slow_log_add(struct slow_log *log, const struct config *config, const struct session *session,
                  const struct command *row, const struct bytes *argv, uint32_t argc,
                  uint64_t cost) {
    if (log->max_entries == 0) return;
    struct word_places places = {.count = 0};
    collect_words(&places, log->options, config, row, argv, argc);
    struct bytes name = bytes_of_text(session->name == NULL ? "" : session->name);
    if (name.len > NAME_BYTES_MAX) name.len = NAME_BYTES_MAX;
    struct slow_entry *entry = entry_create(&places, name);
    buffer_deinit(&places.text);
    mem_free(places.ends);
    entry->cost = cost;
    entry->time_s = clock_wall_ms() / 1000;
    snprintf(entry->peer, sizeof(entry->peer), "%s", session->peer);
    pthread_mutex_lock(&log->lock);
    entry->id = log->next_id++;
    entry->older = log->newest;
    if (log->newest != NULL) {
        log->newest->newer = entry;
    } else {
        log->oldest = entry;
    }
    log->newest = entry;
    log->count++;
    log->bytes += mem_usable_size(entry);
    trim(log, log->max_entries);
    pthread_mutex_unlock(&log->lock);
}

/* -- showing -- */

static void reply_entry(struct reply_writer *reply, const struct slow_entry *entry) {
    reply_array(reply, 6);
    reply_integer(reply, (int64_t)entry->id);
    reply_integer(reply, (int64_t)entry->time_s);
    reply_integer(reply, (int64_t)entry->cost);
    reply_array(reply, entry->word_count);
    for (uint32_t i = 0; i < entry->word_count; i++)
        reply_bulk(reply, entry->words[i]);
    reply_bulk(reply, bytes_of_text(entry->peer));
    reply_bulk(reply, entry->client_name);
}

void slow_log_reply(struct slow_log *log, struct reply_writer *reply, int64_t wanted) {
    pthread_mutex_lock(&log->lock);
    uint64_t count = wanted < 0 || (uint64_t)wanted > log->count ? log->count : (uint64_t)wanted;
    reply_array(reply, count);
    const struct slow_entry *entry = log->newest;
    for (uint64_t i = 0; i < count; i++, entry = entry->older)
        reply_entry(reply, entry);
    pthread_mutex_unlock(&log->lock);
}

uint64_t slow_log_count(struct slow_log *log) {
    pthread_mutex_lock(&log->lock);
    uint64_t count = log->count;
    pthread_mutex_unlock(&log->lock);
    return count;
}

void slow_log_reset(struct slow_log *log) {
    pthread_mutex_lock(&log->lock);
    trim(log, 0);
    pthread_mutex_unlock(&log->lock);
}
