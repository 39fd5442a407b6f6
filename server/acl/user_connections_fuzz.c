/* The input is a value of user-maxclients. It must be refused with a reason, or be written to a
 * configuration file in a form that gives the same limits. */
#include "server/acl/user_connections.h"
#include "server/base/check.h"
#include "server/base/words.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns whether the line is a valid value. */
static bool parse(struct bytes line, struct user_limits *out) {
    struct words words = {0};
    bool is_valid = false;
    if (words_split(&words, line, line.len) == STATUS_OK && words.count > 0) {
        struct buffer error = {0};
        const struct option_input input = {.words = words.items, .word_count = words.count};
        is_valid = user_limits_ops.parse(out, &input, &error);
        ASSERT(is_valid == (error.len == 0));
        buffer_deinit(&error);
    }
    words_deinit(&words);
    return is_valid;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct user_limits limits = {0};
    struct user_limits reread = {0};
    struct buffer line = {0};
    if (parse(bytes_of(data, size), &limits) && user_limits_ops.format_line(&limits, 0, &line)) {
        bool is_valid = parse(buffer_view(&line), &reread);
        ASSERT(is_valid);
    }
    ASSERT(reread.count == limits.count);
    for (uint32_t i = 0; i < limits.count; i++)
        ASSERT(user_limits_find(&reread, limits.items[i].name) == limits.items[i].max);
    user_limits_ops.deinit(&limits);
    user_limits_ops.deinit(&reread);
    buffer_deinit(&line);
    return 0;
}
