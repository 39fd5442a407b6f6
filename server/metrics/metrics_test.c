#include <stdio.h>

#include <criterion/criterion.h>

#include "server/metrics/metrics.h"

/* -- a module with metrics of each kind -- */

struct stove_sample {
    bool is_hot;
    bool is_well;
    bool has_fuel;
    int32_t temperature;
    uint64_t heated_ms;
    uint64_t bytes;
    double percent;
    char name[16];
    struct buffer note;
    struct metric_series fuels;
};

struct stove {
    bool is_there;
    bool has_fuel;
    const char *note;
    unsigned reads;
};

static void read_stove(void *state, struct metric_samples *out) {
    struct stove *stove = state;
    stove->reads++;
    if (!stove->is_there) return;
    struct stove_sample *sample = metric_samples_add(out, NULL);
    *sample = (struct stove_sample){
        .is_hot = true,
        .has_fuel = stove->has_fuel,
        .temperature = -3,
        .heated_ms = 1500,
        .bytes = UINT64_MAX,
        .percent = 12.5,
        .name = "blue",
    };
    buffer_append_text(&sample->note, stove->note);
    metric_series_add(&sample->fuels, "coal", 7);
    metric_series_add(&sample->fuels, "wood", 9007199254740991.0);
}

static const char *const is_well[] = {"err", "ok"};

#define OF(member) METRIC_VALUE(struct stove_sample, member)
static const struct metric stove_rows[] = {
    {.name = "hot", .value = OF(is_hot), .help = "It is hot."},
    {.name = "status", .value = OF(is_well), .words = is_well, .help = "It works."},
    {.name = "temperature", .value = OF(temperature), .help = "How \"hot\" it is."},
    {.name = "total_heated_ms",
     .value = OF(heated_ms),
     .type = METRIC_COUNTER,
     .unit = UNIT_MILLISECONDS,
     .help = "How long."},
    {.name = "size", .value = OF(bytes), .unit = UNIT_BYTES, .has_human = true, .help = "Size."},
    {.name = "level_perc",
     .value = OF(percent),
     .unit = UNIT_PERCENT,
     .has_sign = true,
     .help = "Ash."},
    {.name = "name", .value = OF(name), .only_if = OF(has_fuel), .help = "Its name."},
    {.name = "note", .value = OF(note), .help = "A note."},
    {.name = "burnt_*_pieces",
     .value = OF(fuels),
     .type = METRIC_COUNTER,
     .label = "fuel",
     .help = "What it has burnt."},
    METRIC_END,
};
#undef OF

static const struct metric_group stove_group = {
    .section = METRIC_SECTION_SERVER,
    .order = 1,
    .rows = stove_rows,
    .sample_size = sizeof(struct stove_sample),
    .read = read_stove,
};

/* -- one with a line for each of several things -- */

struct room_sample {
    uint32_t chairs;
    uint32_t tables;
};

static void read_rooms(void *state, struct metric_samples *out) {
    const unsigned *count = state;
    for (unsigned i = 0; i < *count; i++) {
        char label[16];
        snprintf(label, sizeof(label), "%u", i);
        struct room_sample *sample = metric_samples_add(out, label);
        *sample = (struct room_sample){i, 10 * i};
    }
}

static const struct metric room_rows[] = {
    {.name = "chairs", .value = METRIC_VALUE(struct room_sample, chairs), .help = "Chairs."},
    {.name = "tables", .value = METRIC_VALUE(struct room_sample, tables), .help = "Tables."},
    METRIC_END,
};

static const struct metric_group room_group = {
    .section = METRIC_SECTION_SERVER,
    .rows = room_rows,
    .sample_size = sizeof(struct room_sample),
    .read = read_rooms,
    .line = "room*",
    .label = "room",
    .family = "room",
};

static const struct metric_group *const house[] = {&stove_group, &room_group, NULL};
static const struct metric_group *const stoves[] = {&stove_group, NULL};
static const struct metric_group *const rooms[] = {&room_group, NULL};

static void expect_text(struct buffer *text, const char *expected) {
    buffer_append_u8(text, '\0');
    cr_expect_str_eq((const char *)text->data, expected);
    buffer_deinit(text);
}

static struct buffer info_of(const struct metric_group *const *groups, void *state) {
    struct metrics *metrics = metrics_create();
    struct buffer text = {0};
    metrics_add(metrics, groups, state);
    metrics_append_section(metrics, METRIC_SECTION_SERVER, &text);
    metrics_destroy(metrics);
    return text;
}

static struct buffer open_of(const struct metric_group *const *groups, void *state) {
    struct metrics *metrics = metrics_create();
    struct buffer text = {0};
    metrics_add(metrics, groups, state);
    metrics_expose(metrics, METRICS_OPEN, &text);
    metrics_destroy(metrics);
    return text;
}

Test(metrics, info_has_a_line_for_each_row) {
    struct stove stove = {.is_there = true, .has_fuel = true, .note = "a:b"};
    struct buffer text = info_of(stoves, &stove);
    expect_text(&text, "# Server\r\n"
                       "hot:1\r\nstatus:err\r\ntemperature:-3\r\ntotal_heated_ms:1500\r\n"
                       "size:18446744073709551615\r\nsize_human:16384.00P\r\nlevel_perc:12.50%\r\n"
                       "name:blue\r\nnote:a:b\r\n"
                       "burnt_coal_pieces:7\r\nburnt_wood_pieces:9007199254740991\r\n");
    cr_expect_eq(stove.reads, 1);
}

Test(metrics, a_row_may_depend_on_the_sample) {
    struct stove stove = {.is_there = true, .note = ""};
    struct buffer text = info_of(stoves, &stove);
    buffer_append_u8(&text, '\0');
    cr_expect_null(strstr((const char *)text.data, "name:"));
    buffer_deinit(&text);
}

Test(metrics, a_group_without_a_sample_leaves_its_heading) {
    struct stove stove = {0};
    struct buffer text = info_of(stoves, &stove);
    expect_text(&text, "# Server\r\n");
}

Test(metrics, a_section_without_groups_is_not_there) {
    struct metrics *metrics = metrics_create();
    struct buffer text = {0};
    metrics_append_section(metrics, METRIC_SECTION_CLUSTER_INFO, &text);
    cr_expect_eq(text.len, 0);
    metrics_destroy(metrics);
}

Test(metrics, a_line_has_all_values_of_one_thing) {
    unsigned count = 3;
    struct buffer text = info_of(rooms, &count);
    expect_text(&text, "# Server\r\nroom0:chairs=0,tables=0\r\nroom1:chairs=1,tables=10\r\n"
                       "room2:chairs=2,tables=20\r\n");
}

Test(metrics, groups_stand_in_their_order) {
    struct metrics *metrics = metrics_create();
    struct buffer text = {0};
    metrics_add(metrics, house, NULL);
    metrics_describe(metrics, &text);
    buffer_append_u8(&text, '\0');
    const char *room =
        strstr((const char *)text.data, "`room*:chairs` | gauge |  | `dunlin_room_chairs`");
    const char *stove = strstr((const char *)text.data,
                               "`size`, `size_human` | gauge | bytes | `dunlin_size_bytes`");
    cr_assert_not_null(room);
    cr_assert_not_null(stove);
    cr_expect_lt(room, stove);
    buffer_deinit(&text);
    metrics_destroy(metrics);
}

Test(metrics, open_metrics_uses_base_units_and_escapes_texts) {
    struct stove stove = {.is_there = true, .note = "say \"\xc3\xa4\\\n\xff\xc3"};
    struct buffer text = open_of(stoves, &stove);
    expect_text(
        &text, "# TYPE dunlin_hot gauge\n# HELP dunlin_hot It is hot.\ndunlin_hot 1\n"
               "# TYPE dunlin_status gauge\n# HELP dunlin_status It works.\ndunlin_status 0\n"
               "# TYPE dunlin_temperature gauge\n"
               "# HELP dunlin_temperature How \\\"hot\\\" it is.\ndunlin_temperature -3\n"
               "# TYPE dunlin_heated_seconds counter\n# UNIT dunlin_heated_seconds seconds\n"
               "# HELP dunlin_heated_seconds How long.\ndunlin_heated_seconds_total 1.5\n"
               "# TYPE dunlin_size_bytes gauge\n# UNIT dunlin_size_bytes bytes\n"
               "# HELP dunlin_size_bytes Size.\ndunlin_size_bytes 18446744073709551615\n"
               "# TYPE dunlin_level_ratio gauge\n# UNIT dunlin_level_ratio ratio\n"
               "# HELP dunlin_level_ratio Ash.\ndunlin_level_ratio 0.125\n"
               "# TYPE dunlin_note info\n# HELP dunlin_note A note.\n"
               "dunlin_note_info{value=\"say \\\"\xc3\xa4\\\\\\n\\\\xff\\\\xc3\"} 1\n"
               "# TYPE dunlin_burnt_pieces counter\n# HELP dunlin_burnt_pieces What it has burnt.\n"
               "dunlin_burnt_pieces_total{fuel=\"coal\"} 7\n"
               "dunlin_burnt_pieces_total{fuel=\"wood\"} 9007199254740991\n"
               "# EOF\n");
}

/* The format wants the lines of a family together. */
Test(metrics, open_metrics_groups_lines_by_family) {
    unsigned count = 2;
    struct buffer text = open_of(rooms, &count);
    expect_text(&text, "# TYPE dunlin_room_chairs gauge\n# HELP dunlin_room_chairs Chairs.\n"
                       "dunlin_room_chairs{room=\"0\"} 0\ndunlin_room_chairs{room=\"1\"} 1\n"
                       "# TYPE dunlin_room_tables gauge\n# HELP dunlin_room_tables Tables.\n"
                       "dunlin_room_tables{room=\"0\"} 0\ndunlin_room_tables{room=\"1\"} 10\n"
                       "# EOF\n");
}

Test(metrics, a_series_has_an_end) {
    struct metric_series series = {0};
    for (unsigned i = 0; i < METRIC_POINTS_MAX + 10; i++)
        metric_series_add(&series, "a label that is longer than there is room", 1);
    cr_expect_eq(series.count, METRIC_POINTS_MAX);
    cr_expect_eq(strlen(series.points[0].label), sizeof(series.points[0].label) - 1);
}
