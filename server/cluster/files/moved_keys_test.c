/* Which notes of moved keys count for a dump. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <criterion/criterion.h>

#include "server/cluster/files/moved_keys.h"
#include "server/keyspace/keyspace.h"

struct fixture {
    char path[64];
    struct moved_keys *moved;
    char found[256]; /* "db:name " for each key that should go. */
};

static void start(struct fixture *f) {
    if (f->path[0] == '\0') {
        strcpy(f->path, "/tmp/moved-keys-XXXXXX");
        close(mkstemp(f->path));
    }
    moved_keys_destroy(f->moved);
    f->moved = moved_keys_create(f->path, &(struct unsharded){0});
}

static void end(struct fixture *f) {
    moved_keys_destroy(f->moved);
    unlink(f->path);
}

static uint64_t note(struct fixture *f, uint64_t dump_number, const char *name, bool is_back) {
    struct moved_key key = {0, bytes_of_text(name)};
    return moved_keys_note(f->moved, dump_number, &key, 1, is_back);
}

static void add(void *arg, const struct moved_key *keys, uint32_t count) {
    struct fixture *f = arg;
    for (uint32_t i = 0; i < count; i++) {
        size_t len = strlen(f->found);
        snprintf(f->found + len, sizeof(f->found) - len, "%u:%.*s ", keys[i].db,
                 (int)keys[i].name.len, (const char *)keys[i].name.data);
    }
}

static const char *restart(struct fixture *f, uint64_t dump_number) {
    start(f);
    f->found[0] = '\0';
    moved_keys_each(f->moved, dump_number, add, f);
    return f->found;
}

Test(moved_keys, a_dump_lacks_what_was_noted_before_it) {
    struct fixture f = {.path = ""};
    start(&f);
    uint64_t first = note(&f, 0, "a", false);
    uint64_t second = note(&f, 0, "b", false);
    cr_assert_gt(second, first);
    cr_assert_str_eq(restart(&f, 0), "0:a 0:b ");
    cr_assert_str_eq(restart(&f, first), "0:b ");
    cr_assert_str_eq(restart(&f, second), "");
    cr_assert_gt(note(&f, second, "c", false), second, "numbers rise over restarts");
    cr_assert_str_eq(restart(&f, 0), "0:c ", "what the dump lacks is noted no longer");
    end(&f);
}

Test(moved_keys, a_key_that_came_back_stays) {
    struct fixture f = {.path = ""};
    start(&f);
    note(&f, 0, "a", false);
    note(&f, 0, "b", false);
    note(&f, 0, "a", true);
    cr_assert_str_eq(restart(&f, 0), "0:b ");
    note(&f, 0, "a", false);
    cr_assert_str_eq(restart(&f, 0), "0:a 0:b ");
    end(&f);
}

Test(moved_keys, slots_of_noted_keys_are_known) {
    struct fixture f = {.path = ""};
    start(&f);
    uint16_t slot = slot_of_name(bytes_of_text("a"));
    cr_assert(!moved_keys_has_slot(f.moved, slot));
    note(&f, 0, "a", false);
    cr_assert(moved_keys_has_slot(f.moved, slot));
    restart(&f, 0);
    cr_assert(moved_keys_has_slot(f.moved, slot));
    moved_keys_forget(f.moved);
    cr_assert(!moved_keys_has_slot(f.moved, slot));
    cr_assert_str_eq(restart(&f, 0), "");
    end(&f);
}

Test(moved_keys, notes_of_another_start_are_forgotten) {
    struct fixture f = {.path = ""};
    start(&f);
    note(&f, 0, "a", false);
    start(&f);
    moved_keys_forget(f.moved);
    cr_assert_str_eq(restart(&f, 0), "");
    end(&f);
}

Test(moved_keys, a_torn_record_ends_the_file) {
    struct fixture f = {.path = ""};
    start(&f);
    note(&f, 0, "a", false);
    note(&f, 0, "bcd", false);
    FILE *file = fopen(f.path, "r+");
    fseek(file, 0, SEEK_END);
    cr_assert_eq(ftruncate(fileno(file), ftell(file) - 1), 0);
    fclose(file);
    cr_assert_str_eq(restart(&f, 0), "0:a ");
    note(&f, 0, "e", false);
    cr_assert_str_eq(restart(&f, 0), "0:a 0:e ");
    end(&f);
}

/* The notes of one dump's time go when the next is there, also while more are made. */
Test(moved_keys, a_large_file_is_rewritten_after_a_dump) {
    struct fixture f = {.path = ""};
    char name[4096];
    start(&f);
    memset(name, 'x', sizeof(name));
    name[sizeof(name) - 1] = '\0';
    uint64_t number = 0;
    for (int i = 0; i < 300; i++)
        number = note(&f, 0, name, false);
    note(&f, 0, "a", false);
    note(&f, number, "b", false);
    FILE *file = fopen(f.path, "r");
    fseek(file, 0, SEEK_END);
    cr_assert_lt(ftell(file), 100);
    fclose(file);
    cr_assert_str_eq(restart(&f, 0), "0:a 0:b ");
    end(&f);
}

/* The file's bound is that of its length, whatever is in it. */
Test(moved_keys, a_full_file_waits_for_a_dump) {
    struct fixture f = {.path = ""};
    struct stat status;
    const off_t bound = 256 << 20;
    start(&f);
    cr_assert_eq(truncate(f.path, bound - 10), 0);
    uint64_t last = note(&f, 0, "the last one", false);
    note(&f, 0, "one too many", false);
    cr_assert_eq(stat(f.path, &status), 0);
    cr_assert_lt(status.st_size, bound + 100);
    uint16_t slot = slot_of_name(bytes_of_text("one too many"));
    cr_assert(!moved_keys_has_slot(f.moved, slot));
    note(&f, last + 1000, "after a dump", false);
    cr_assert_eq(stat(f.path, &status), 0);
    cr_assert_lt(status.st_size, 100);
    cr_assert_str_eq(restart(&f, 0), "0:after a dump ");
    end(&f);
}
