/* SCAN. An owner ends a page where its range of slots ends, even if the page is still empty. Programs that
 * were written for one server often read a single page, or stop at an empty one. So this node continues
 * such a page at the next owner, until it has COUNT keys or an owner has used up COUNT. */
#include "server/base/ledger.h"
#include "server/base/number.h"
#include "server/base/unsharded.h"
#include "server/forward/pipeline_internal.h"
#include "server/resp/request.h"

enum {
    DEFAULT_COUNT = 10,
    ROUNDS_MAX =
        2 * SLOT_COUNT, /* A round begins in a later slot, or at the importer of the same. */
};

/* One owner's reply. */
struct page {
    struct bytes cursor;
    int64_t count;
    struct bytes keys; /* In RESP. */
};

static uint64_t wanted_count(const struct request *words) {
    uint64_t count = DEFAULT_COUNT;
    for (uint32_t i = 2; i + 1 < words->argc; i += 2) {
        if (bytes_equal_text_nocase(words->argv[i], "COUNT"))
            (void)number_parse_u64(words->argv[i + 1], &count); // The owner has accepted it.
    }
    return count;
}

static uint16_t slot_of_cursor(const struct pipeline *pipeline, struct bytes text) {
    const struct databases *databases = pipeline_modules(pipeline)->databases;
    uint32_t db = pipeline->session->db;
    if (unsharded_has(databases_unsharded(databases), db)) return slot_of_database(db);
    uint64_t cursor;
    return number_parse_u64(text, &cursor) ? cluster_scan_slot(cursor) : 0;
}

/* `next_request` has the request. */
static void add_round(struct pipeline *pipeline, const struct forwarded *command,
                      struct bytes cursor) {
    struct forwarded part = {.policy = command->policy,
                             .slot = slot_of_cursor(pipeline, cursor),
                             .kind = KIND_PART,
                             .is_muted = command->is_muted,
                             .is_repeatable = true};
    part.merge = pipeline_merge_create(pipeline, &part, 0);
    pipeline_add(pipeline, &part, buffer_view(&pipeline->next_request));
    const struct forwarded merge = forwarded_merge_of(&part);
    pipeline_add(pipeline, &merge, BYTES_LITERAL(""));
}

void scan_add(struct pipeline *pipeline, const struct forwarded *command,
              const struct command_request *request) {
    pipeline->scan = (struct scan_progress){0};
    buffer_append_bytes(&pipeline->next_request, request->wire);
    add_round(pipeline, command, request->argv[1]);
}

static bool parse_page(struct bytes reply, struct page *out) {
    int64_t parts;
    int64_t len;
    if (!merge_take_number(&reply, '*', &parts) || parts != 2 ||
        !merge_take_number(&reply, '$', &len) || (uint64_t)len + 2 > reply.len)
        return false;
    out->cursor = bytes_of(reply.data, (size_t)len);
    out->keys = bytes_from(reply, (size_t)len + 2);
    return merge_take_number(&out->keys, '*', &out->count);
}

static void answer(struct pipeline *pipeline, struct bytes cursor) {
    struct reply_writer out = {.out = pipeline->session->out,
                               .resp = pipeline->session->reply.resp,
                               .is_muted = pipeline_at(pipeline, 0)->is_muted};
    reply_array(&out, 2);
    reply_bulk(&out, cursor);
    reply_array(&out, pipeline->scan.key_count);
    reply_raw(&out, bytes_of(pipeline->gathered.data, pipeline->scan.key_bytes));
    pipeline_answered(pipeline);
}

static void continue_at(struct pipeline *pipeline, const struct request *words,
                        struct bytes cursor) {
    struct buffer request = {.account = LEDGER_CLIENTS};
    buffer_append_format(&request, "*%u\r\n", words->argc);
    for (uint32_t i = 0; i < words->argc; i++)
        request_append_word(&request, i == 1 ? cursor : words->argv[i]);
    const struct forwarded done = *pipeline_at(pipeline, 0);
    pipeline_remove_first(pipeline); // Frees next_request, in which `words` lie.
    pipeline->next_request = request;
    add_round(pipeline, &done, cursor);
}

static void take_page(struct pipeline *pipeline, const struct request *words,
                      const struct page *page) {
    struct scan_progress *scan = &pipeline->scan;
    char digits[NUMBER_TEXT_MAX];
    const struct bytes cursor = bytes_of_text(bytes_to_text(page->cursor, digits, sizeof(digits)));
    memmove(pipeline->gathered.data + scan->key_bytes, page->keys.data, page->keys.len);
    pipeline->gathered.len = scan->key_bytes += page->keys.len;
    scan->key_count += (uint64_t)page->count;
    uint64_t number;
    if (number_parse_u64(cursor, &number) && cluster_scan_is_cut_short(number) &&
        scan->key_count < wanted_count(words) && ++scan->round_count < ROUNDS_MAX) {
        continue_at(pipeline, words, cursor);
    } else {
        answer(pipeline, cursor);
    }
}

void scan_gather(struct pipeline *pipeline) {
    const struct bytes reply =
        bytes_from(buffer_view(&pipeline->gathered), pipeline->scan.key_bytes);
    struct request words = {0};
    bool is_parsed = forward_parse(buffer_view(&pipeline->next_request), &words);
    ASSERT(is_parsed);
    struct page page;
    if (parse_page(reply, &page)) {
        take_page(pipeline, &words, &page);
    } else if (pipeline->scan.key_count > 0) {
        answer(pipeline,
               words.argv[1]); // The client's next call goes to the owner that has failed.
    } else {
        if (!pipeline_at(pipeline, 0)->is_muted) buffer_append_bytes(pipeline->session->out, reply);
        pipeline_answered(pipeline);
    }
    request_deinit(&words);
}
