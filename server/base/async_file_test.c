#include <semaphore.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <criterion/criterion.h>

#include "server/base/async_file.h"
#include "server/base/disk_fault.h"

static struct {
    char path[64];
    struct async_file *file;
    sem_t written;
    bool has_failed;
    uint64_t tag;
} f;

static void before(void *context, uint64_t tag) {
    (void)context;
    f.tag = tag;
}

static void written(void *context, bool has_failed) {
    (void)context;
    f.has_failed = has_failed;
    sem_post(&f.written);
}

/* Whether the next start reads this text. */
static bool reopens_with(const char *text) {
    struct buffer contents = {0};
    async_file_close(f.file);
    const struct async_file_events events = {
        .before = before, .written = written, .consequence = ""};
    f.file = async_file_open(f.path, &events, &contents);
    bool is_equal = bytes_equal_text(buffer_view(&contents), text);
    buffer_deinit(&contents);
    return is_equal;
}

static void setup(void) {
    snprintf(f.path, sizeof(f.path), "/tmp/log-file-%d.raft", (int)getpid());
    sem_init(&f.written, 0, 0);
    cr_assert(reopens_with(""));
}

static void teardown(void) {
    async_file_close(f.file);
    remove(f.path);
}

static bool writes(const char *text, bool replaces) {
    async_file_write(f.file, bytes_of_text(text), replaces, 0);
    sem_wait(&f.written);
    return !f.has_failed;
}

TestSuite(async_file, .init = setup, .fini = teardown, .timeout = 60);

Test(async_file, queued_writes_are_done_in_their_order) {
    async_file_write(f.file, BYTES_LITERAL("old"), true, 1);
    async_file_write(f.file, BYTES_LITERAL("a"), true, 2);
    async_file_write(f.file, BYTES_LITERAL("b"), false, 3);
    async_file_write(f.file, BYTES_LITERAL("c"), false, 4);
    cr_assert(reopens_with("abc"));
    cr_assert_eq(f.tag, 4);
}

Test(async_file, nothing_is_appended_after_a_failure) {
    cr_assert(writes("base", true));
    cr_assert_eq(disk_fault_order(BYTES_LITERAL("EIO sync 1 *.raft")), STATUS_OK);
    cr_assert_not(writes("1", false));
    cr_assert_eq(disk_fault_order(BYTES_LITERAL("off")), STATUS_OK);
    cr_assert_not(writes("2", false));
    cr_assert(writes("new", true));
    cr_assert(writes("3", false));
    cr_assert(reopens_with("new3"));
}

Test(async_file, a_full_disk_leaves_the_old_file_whole) {
    cr_assert(writes("base", true));
    cr_assert_eq(disk_fault_order(BYTES_LITERAL("ENOSPC write 1 *.tmp")), STATUS_OK);
    cr_assert_not(writes("other", true));
    cr_assert(reopens_with("base"));
}

Test(async_file, an_append_to_a_deleted_file_fails) {
    cr_assert(writes("base", true));
    unlink(f.path);
    cr_assert_not(writes("1", false));
}

Test(async_file, no_bytes_remove_the_file) {
    cr_assert(writes("base", true));
    cr_assert(writes("", true));
    cr_assert_neq(access(f.path, F_OK), 0);
}

Test(async_file, an_unreadable_file_counts_as_missing) {
    cr_assert_eq(mkdir(f.path, 0700), 0);
    cr_assert(reopens_with(""));
}
