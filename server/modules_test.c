/* Lists of modules that note what they are asked to do. */
#include <stdio.h>

#include <criterion/criterion.h>

#include "server/base/compiler.h"
#include "server/base/mem.h"
#include "server/metrics/metrics.h"
#include "server/modules.h"

struct pubsub_options {
    bool is_loud;
};

/* The list of what has happened. The test keeps it in a member that no module here uses. */
static struct buffer *happened(const struct command_modules *modules) {
    return (struct buffer *)modules->stored_data;
}

static bool create_first(struct command_modules *modules, struct start_error *error) {
    (void)error;
    buffer_append_text(happened(modules),
                       modules->settings.pubsub->is_loud ? "+FIRST " : "+first ");
    return true;
}

static void destroy_first(struct command_modules *modules) {
    buffer_append_text(happened(modules), "-first ");
}

static void follow(struct command_modules *modules, const struct config_change *change) {
    (void)change;
    buffer_append_text(happened(modules), modules->settings.pubsub->is_loud ? "loud " : "quiet ");
}

static bool create_second(struct command_modules *modules, struct start_error *error) {
    (void)error;
    buffer_append_text(happened(modules), "+second ");
    return true;
}

static void destroy_second(struct command_modules *modules) {
    buffer_append_text(happened(modules), "-second ");
}

static bool refuse(struct command_modules *modules, struct start_error *error) {
    (void)modules;
    snprintf(error->text, sizeof(error->text), "no third");
    return false;
}

static const struct option rows[] = {
    {
        .name = "loud",
        .field = OPTION_BOOL(struct pubsub_options, is_loud),
        .live = true,
        .doc = "Capital letters.",
    },
};
static const uint32_t row_count = ARRAY_COUNT(rows);

static const struct module_options options[] = {
    {.title = "Noise", .rows = rows, .count = &row_count, .settings = MODULE_SETTINGS(pubsub)},
    {.rows = NULL},
};

static const struct module first = {
    .name = "first",
    .settings = MODULE_SETTINGS(pubsub),
    .settings_size = sizeof(struct pubsub_options),
    .options = options,
    .create = create_first,
    .destroy = destroy_first,
};
static const struct module second = {
    .name = "second", .create = create_second, .destroy = destroy_second, .follow = follow};
static const struct module third = {.name = "third", .create = refuse};

struct fixture {
    struct command_modules modules;
    struct buffer happened;
};

static void setup(struct fixture *fixture, const struct module *const *list) {
    *fixture = (struct fixture){.modules = {.list = list}};
    fixture->modules.config = config_create(NULL);
    fixture->modules.metrics = metrics_create();
    fixture->modules.commands = command_table_create();
    fixture->modules.stored_data = (struct stored_data *)&fixture->happened;
    modules_prepare(&fixture->modules);
}

static void teardown(struct fixture *fixture) {
    metrics_destroy(fixture->modules.metrics);
    config_destroy(fixture->modules.config);
    modules_release(&fixture->modules);
    command_table_destroy(fixture->modules.commands);
    buffer_deinit(&fixture->happened);
}

static void set_option(struct fixture *fixture, const char *name, const char *value) {
    struct bytes pair[] = {bytes_of_text(name), bytes_of_text(value)};
    struct buffer error = {0};
    cr_assert_eq(config_set(fixture->modules.config, pair, 1, false, &error), STATUS_OK);
    buffer_deinit(&error);
}

static void assert_happened(struct fixture *fixture, const char *expected) {
    buffer_append_u8(&fixture->happened, '\0');
    cr_assert_str_eq((const char *)fixture->happened.data, expected);
    buffer_clear(&fixture->happened);
}

Test(modules, are_made_in_the_order_of_the_list_and_unmade_backwards) {
    static const struct module *const list[] = {&first, &second, NULL};
    struct fixture fixture;
    struct start_error error;
    setup(&fixture, list);
    cr_assert(modules_create(&fixture.modules, &error));
    modules_destroy(&fixture.modules);
    assert_happened(&fixture, "+first +second -second -first ");
    teardown(&fixture);
}

Test(modules, follow_options_of_others) {
    static const struct module *const list[] = {&first, &second, NULL};
    struct fixture fixture;
    struct start_error error;
    setup(&fixture, list);
    set_option(&fixture, "loud", "yes");
    cr_assert(modules_create(&fixture.modules, &error));
    set_option(&fixture, "loud", "no");
    assert_happened(&fixture, "loud +FIRST +second quiet ");
    teardown(&fixture);
}

Test(modules, end_the_start_when_one_refuses) {
    static const struct module *const list[] = {&first, &third, &second, NULL};
    struct fixture fixture;
    struct start_error error;
    setup(&fixture, list);
    cr_assert(!modules_create(&fixture.modules, &error));
    cr_assert_str_eq(error.text, "no third");
    assert_happened(&fixture, "+first ");
    teardown(&fixture);
}
