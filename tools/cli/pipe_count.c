#include "tools/cli/pipe_count.h"

#include <stdio.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "tools/client/format.h"
#include "tools/client/human_size.h"

#define SHOW_EVERY_MS 1000u

void pipe_count_reply(struct pipe_count *count, const struct reply *reply) {
    count->replies++;
    if (reply->kind != REPLY_ERROR) return;
    count->errors++;
    format_print_error(reply->text);
}

void pipe_count_show(struct pipe_count *count) {
    if (!count->is_shown) return;
    uint64_t now_ms = clock_monotonic_ms();
    uint64_t elapsed_ms = now_ms - count->shown_ms;
    if (elapsed_ms < SHOW_EVERY_MS) return;
    if (count->shown_ms != 0) {
        char sent[HUMAN_SIZE_MAX];
        char rate[HUMAN_SIZE_MAX];
        bool is_terminal = isatty(STDERR_FILENO);
        fprintf(stderr, "%s%s sent (%s/s), %llu replies (%llu/s), %llu errors%s",
                is_terminal ? "\r\x1b[0K" : "", human_size(count->sent_bytes, sent),
                human_size((count->sent_bytes - count->shown_bytes) * 1000 / elapsed_ms, rate),
                (unsigned long long)count->replies,
                (unsigned long long)((count->replies - count->shown_replies) * 1000 / elapsed_ms),
                (unsigned long long)count->errors, is_terminal ? "" : "\n");
    }
    count->shown_ms = now_ms;
    count->shown_bytes = count->sent_bytes;
    count->shown_replies = count->replies;
}

int pipe_count_finish(struct pipe_count *count) {
    if (count->is_shown && isatty(STDERR_FILENO)) fprintf(stderr, "\r\x1b[0K");
    printf("errors: %llu, replies: %llu\n", (unsigned long long)count->errors,
           (unsigned long long)count->replies);
    return count->errors > 0 ? 1 : 0;
}
