#include <criterion/criterion.h>

#include "server/base/mem.h"
#include "tools/cli/latency.h"
#include "tools/cli/pipe_input.h"
#include "tools/cli/stat.h"

static void expect_text(struct buffer *out, const char *wanted) {
    buffer_append_u8(out, 0);
    cr_expect_str_eq((const char *)out->data, wanted);
    buffer_deinit(out);
}

Test(latency, has_a_line_for_each_format) {
    static const struct {
        enum format_style style;
        const char *text;
    } cases[] = {
        {FORMAT_STANDARD, "min: 0, max: 12, avg: 4.27 (3 samples)"},
        {FORMAT_RAW, "0 12 4.27 3"},
        {FORMAT_CSV, "0,12,4.27,3"},
        {FORMAT_JSON, "{\"min\": 0, \"max\": 12, \"avg\": 4.27, \"count\": 3}"},
    };
    struct latency_summary summary = {0};
    latency_summary_add(&summary, 300);
    latency_summary_add(&summary, 12000);
    latency_summary_add(&summary, 510);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer out = {0};
        latency_summary_append(&summary, cases[i].style, &out);
        expect_text(&out, cases[i].text);
    }
}

Test(latency, of_no_sample_is_zero) {
    struct buffer out = {0};
    latency_summary_append(&(struct latency_summary){0}, FORMAT_RAW, &out);
    expect_text(&out, "0 0 0.00 0");
}

Test(latency, has_percentiles_behind_the_figures) {
    static const struct {
        enum format_style style;
        const char *before;
        const char *text;
    } cases[] = {
        {FORMAT_STANDARD, "", ", p50: 0.100, p99: 0.300, p99.9: 1.500"},
        {FORMAT_RAW, "1", "1 100 300 1500"},
        {FORMAT_CSV, "1", "1,100,300,1500"},
        {FORMAT_JSON, "{\"a\": 1}",
         "{\"a\": 1, \"p50_us\": 100, \"p99_us\": 300, \"p99_9_us\": 1500}"},
    };
    struct histogram *histogram = mem_alloc_zero(sizeof(*histogram));
    histogram_record(histogram, 100, 980);
    histogram_record(histogram, 300, 15);
    histogram_record(histogram, 1500, 5);
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer out = {0};
        buffer_append_text(&out, cases[i].before);
        latency_percentiles_append(histogram, cases[i].style, &out);
        expect_text(&out, cases[i].text);
    }
    mem_free(histogram);
}

/* The colour of a range's character in a line of the spectrum. */
static int color_of(const struct latency_spectrum *spectrum, bool is_mono, char range) {
    struct buffer out = {0};
    char behind[3] = {'m', range, 0};
    latency_spectrum_append(spectrum, is_mono, &out);
    buffer_append_u8(&out, 0);
    const char *at = strstr((const char *)out.data, behind);
    cr_assert(at != NULL);
    while (at[-1] != ';')
        at--;
    int color = atoi(at);
    buffer_deinit(&out);
    return color;
}

Test(latency, falls_into_the_range_whose_limit_it_reaches) {
    static const struct {
        uint64_t latency_us;
        char range;
    } cases[] = {
        {0, '.'},      {10, '.'},      {11, '-'},       {125, '-'},      {250, '*'},
        {500, '#'},    {501, '1'},     {9000, '9'},     {9001, 'A'},     {50000, 'E'},
        {500000, 'J'}, {1000000, 'K'}, {60000000, 'Q'}, {60000001, '?'}, {UINT64_MAX, '?'},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct latency_spectrum spectrum = {0};
        latency_spectrum_add(&spectrum, cases[i].latency_us);
        cr_expect_eq(color_of(&spectrum, false, cases[i].range), 196, "%c", cases[i].range);
        cr_expect_eq(color_of(&spectrum, true, cases[i].range), 253, "%c", cases[i].range);
    }
}

Test(latency, shows_one_sample_among_many) {
    struct latency_spectrum spectrum = {0};
    for (unsigned i = 0; i < 99999; i++)
        latency_spectrum_add(&spectrum, 100);
    latency_spectrum_add(&spectrum, 5000);
    cr_expect_eq(color_of(&spectrum, false, '-'), 196);
    cr_expect_eq(color_of(&spectrum, false, '5'), 233);
    cr_expect_eq(color_of(&spectrum, false, '6'), 0);
    cr_expect_eq(color_of(&(struct latency_spectrum){0}, false, '-'), 0);
}

Test(stat, puts_figures_into_columns) {
    static const struct {
        const char *info;
        int64_t new_requests;
        const char *row;
    } cases[] = {
        {"# Clients\r\nconnected_clients:12\r\nblocked_clients:3\r\nused_memory:2097152\r\n"
         "total_connections_received:90\r\ntotal_commands_processed:480760\r\n"
         "db0:keys=700,expires=1,avg_ttl=0\r\ndb5:keys=29,expires=0,avg_ttl=0\r\n",
         17, "729        2.00M    12      3       480760 (+17)        90          \n"},
        {"loading:1\r\nrdb_bgsave_in_progress:1\r\n", 0,
         "0          0B       0       0       0 (+0)              0           LOAD\n"},
        {"rdb_bgsave_in_progress:1\r\naof_rewrite_in_progress:1\r\n", 0,
         "0          0B       0       0       0 (+0)              0           SAVE+AOF\n"},
        {"aof_rewrite_in_progress:1", -5,
         "0          0B       0       0       0 (+-5)             0           AOF\n"},
        {"", 0, "0          0B       0       0       0 (+0)              0           \n"},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        struct buffer out = {0};
        struct stat_figures figures = stat_read(bytes_of_text(cases[i].info));
        stat_append_row(&figures, cases[i].new_requests, &out);
        expect_text(&out, cases[i].row);
    }
}

/* The same, however it is cut into pieces. */
Test(pipe, turns_lines_into_commands_until_the_protocol_begins) {
    static const char input[] =
        "SET a 'b c'\r\n\n  \nbad \"line\n#TS:1\r\nPING\n*1\r\n$4\r\nPING\r\n#ZEROS:0\r\nGET a\r\n"
        "*2\r\n$4\r\nECHO\r\n$6\r\n#a\r\n#b\r\n#DURABLE:1:2\r\n*1\r\n$";
    static const char output[] = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$3\r\nb c\r\n*1\r\n$4\r\nPING\r\n"
                                 "*1\r\n$4\r\nPING\r\nGET a\r\n"
                                 "*2\r\n$4\r\nECHO\r\n$6\r\n#a\r\n#b\r\n*1\r\n$";
    for (size_t piece = 1; piece < sizeof(input); piece++) {
        struct pipe_input pipe = {0};
        struct buffer out = {0};
        struct buffer errors = {0};
        for (size_t at = 0; at < sizeof(input) - 1; at += piece) {
            size_t left = sizeof(input) - 1 - at;
            pipe_input_add(&pipe, bytes_of(input + at, left < piece ? left : piece), &out, &errors);
        }
        pipe_input_end(&pipe, &out, &errors);
        cr_expect_eq(pipe.bad_line_count, 1);
        expect_text(&out, output);
        expect_text(&errors, "Invalid argument(s) in line 4\n");
        pipe_input_deinit(&pipe);
    }
}

Test(pipe, takes_a_last_line_without_end) {
    struct pipe_input pipe = {0};
    struct buffer out = {0};
    struct buffer errors = {0};
    pipe_input_add(&pipe, BYTES_LITERAL("PING"), &out, &errors);
    cr_expect_eq(out.len, 0);
    pipe_input_end(&pipe, &out, &errors);
    expect_text(&out, "*1\r\n$4\r\nPING\r\n");
    pipe_input_deinit(&pipe);
}
