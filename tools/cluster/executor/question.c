#include "tools/cluster/executor/question.h"

#include <stdio.h>
#include <stdlib.h>

#include "server/base/text.h"
#include "tools/client/interrupt.h"

bool executor_read_answer(struct executor *executor, const char *question, char *out, size_t cap) {
    report_plain(&executor->report, "%s", question);
    executor_flush(executor);
    char *line = NULL;
    size_t line_cap = 0;
    interrupt_end_reads(true);
    ssize_t len = interrupt_is_requested() ? -1 : getline(&line, &line_cap, executor->context->in);
    interrupt_end_reads(false);
    if (len < 0) {
        free(line);
        return false;
    }
    struct bytes answer = bytes_trim(text_skip_mark(bytes_of(line, (size_t)len)));
    const char *unreadable = text_encoding_error(answer);
    if (unreadable != NULL) fprintf(executor->context->err, "Standard input: %s\n", unreadable);
    bytes_to_text(answer, out, cap);
    free(line);
    return unreadable == NULL;
}

bool executor_confirm(struct executor *executor, const char *question) {
    return executor->context->options.says_yes || executor_ask_user(executor, question);
}

bool executor_ask_user(struct executor *executor, const char *question) {
    char text[512];
    char answer[64];
    snprintf(text, sizeof(text), "%s (type 'yes' to accept): ", question);
    return executor_read_answer(executor, text, answer, sizeof(answer)) &&
           bytes_equal_text_nocase(bytes_of_text(answer), "yes");
}
