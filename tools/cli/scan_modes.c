/* --scan and the reports about all keys. */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "server/base/clock.h"
#include "tools/cli/live_view.h"
#include "tools/cli/recent_keys.h"
#include "tools/cli/removal.h"
#include "tools/cli/run.h"
#include "tools/cli/scan_nodes.h"
#include "tools/cli/terminal.h"
#include "tools/scan/report.h"
#include "tools/scan/scan.h"

#define PAGES_PER_PAUSE 100u /* Of the reports; --scan pauses after every page. */

/* Ctrl-C ends a scan in good order: SIGINT makes a descriptor readable instead of ending the tool,
 * from interrupt_catch to interrupt_release. */
static sigset_t interrupt_set(void) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    return signals;
}

static int interrupt_open(void) {
    sigset_t signals = interrupt_set();
    return signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
}

static void interrupt_catch(int fd) {
    sigset_t signals = interrupt_set();
    if (fd >= 0) sigprocmask(SIG_BLOCK, &signals, NULL);
}

/* The one that ended the scan is forgotten; the next one ends the tool. */
static void interrupt_release(int fd) {
    struct signalfd_siginfo info;
    sigset_t signals = interrupt_set();
    if (fd < 0) return;
    while (read(fd, &info, sizeof(info)) == (ssize_t)sizeof(info))
        continue;
    close(fd);
    sigprocmask(SIG_UNBLOCK, &signals, NULL);
}

static struct scan_settings read_settings(const struct cli_options *options, unsigned questions,
                                          int stop_fd) {
    const struct cli_scan_options *wanted = &options->scan;
    double pause_ms = options->interval_seconds * 1000;
    return (struct scan_settings){
        .questions = questions,
        .pattern = wanted->pattern.count > 0 ? &wanted->pattern.items[0] : NULL,
        .except = &wanted->except,
        .type = wanted->type,
        .cursor = wanted->cursor,
        .count = wanted->count,
        .memory_samples = wanted->memory_samples,
        .pause_ms = pause_ms > 0 && pause_ms < 1 ? 1 : (uint32_t)pause_ms,
        .pages_per_pause = questions == 0 ? 1 : PAGES_PER_PAUSE,
        .stop_fd = stop_fd,
    };
}

/* Prints the text at once, and empties it. */
static void print(struct buffer *text, FILE *file) {
    if (text->len > 0) fwrite(text->data, 1, text->len, file);
    fflush(file);
    buffer_clear(text);
}

/* A line for each key, as a reply with that string looks. */
static void append_keys(const struct scan_batch *batch, enum format_style style,
                        struct buffer *out) {
    const struct format format = {.style = style, .reply_delimiter = BYTES_LITERAL("\n")};
    for (size_t i = 0; i < batch->count; i++)
        format_reply(&format, &(struct reply){.kind = REPLY_BULK, .text = batch->keys[i].name},
                     out);
}

/* Prints the keys of all batches. False when some are missing. */
static bool print_all_keys(struct scan *scan, enum format_style style) {
    struct buffer lines = {0};
    struct scan_batch batch;
    bool is_complete = true;
    enum scan_result result = SCAN_BATCH;
    while (result == SCAN_BATCH || result == SCAN_NODE_LOST) {
        result = scan_next(scan, &batch);
        if (result == SCAN_BATCH) {
            append_keys(&batch, style, &lines);
            print(&lines, stdout);
        } else if (result == SCAN_NODE_LOST || result == SCAN_FAILED) {
            fprintf(stderr, "%s\n", scan_error(scan));
            is_complete = false;
        }
    }
    buffer_deinit(&lines);
    return is_complete;
}

int run_scan(const struct cli_options *options, bool is_terminal) {
    int stop_fd = interrupt_open();
    struct scan_settings settings = read_settings(options, 0, stop_fd);
    struct scan *scan = scan_create(&settings);
    enum format_style style = cli_options_format(options, is_terminal).style;
    bool is_complete = false;
    bool is_open = scan_nodes_add(scan, options, false, &is_complete);
    interrupt_catch(stop_fd);
    bool is_printed = is_open && print_all_keys(scan, style);
    interrupt_release(stop_fd);
    scan_destroy(scan);
    return is_printed && is_complete ? 0 : 1;
}

int run_removal(const struct cli_options *options, bool is_terminal UNUSED) {
    int stop_fd = interrupt_open();
    const struct scan_settings settings = read_settings(options, 0, stop_fd);
    interrupt_catch(stop_fd);
    int status = removal_run(options, &settings);
    interrupt_release(stop_fd);
    return status;
}

/* ---- reports ---- */

struct reporter {
    struct scan *scan;
    struct scan_report *report;
    struct live_view view;
    FILE *view_file;    /* The terminal that shows the view; NULL: none. */
    struct buffer text; /* Of the report. */
    struct buffer out;
};

/* The lines of a live view below its progress bar. */
static void append_state(const struct reporter *reporter, struct buffer *out) {
    buffer_append_format(out, "Keys sampled: %" PRIu64 "\n", reporter->report->sampled);
    reporter->report->kind->append_state(reporter->report, out);
}

static void show_state(struct reporter *reporter) {
    uint64_t now_ms = clock_monotonic_ms();
    if (reporter->view_file == NULL || !live_view_is_due(&reporter->view, now_ms)) return;
    struct terminal_size size = terminal_size();
    reporter->view.columns = size.columns;
    reporter->view.rows = size.rows;
    append_state(reporter, &reporter->text);
    live_view_paint(&reporter->view, now_ms, scan_report_percent(reporter->report),
                    buffer_view(&reporter->text), &reporter->out);
    buffer_clear(&reporter->text);
    print(&reporter->out, reporter->view_file);
}

static void hide_state(struct reporter *reporter) {
    if (reporter->view_file == NULL) return;
    live_view_clear(&reporter->view, &reporter->out);
    print(&reporter->out, reporter->view_file);
}

/* Prints the text as a warning. */
static void warn(struct reporter *reporter) {
    hide_state(reporter);
    print(&reporter->text, stderr);
}

static void report_batch(struct reporter *reporter, const struct scan_batch *batch) {
    scan_batch_append_warnings(batch, &reporter->text);
    if (reporter->text.len > 0) warn(reporter);
    scan_report_add(reporter->report, batch, &reporter->text);
    if (!reporter->report->is_live) print(&reporter->text, stdout);
    buffer_clear(&reporter->text); /* A live view has the news in its state. */
    show_state(reporter);
}

static void report_end(struct reporter *reporter, bool was_stopped) {
    struct scan_report *report = reporter->report;
    report->was_stopped = was_stopped;
    report->cursor = scan_cursor(reporter->scan);
    if (report->is_live) {
        buffer_append_format(&reporter->text, "Keys sampled: %" PRIu64 "\n", report->sampled);
    }
    report->kind->append_end(report, &reporter->text);
    if (report->is_live) {
        live_view_end(&reporter->view, scan_report_percent(report), buffer_view(&reporter->text),
                      &reporter->out);
        buffer_clear(&reporter->text);
        print(&reporter->out, stdout);
    } else {
        hide_state(reporter);
        print(&reporter->text, stdout);
    }
    uint64_t moved = scan_moved_count(reporter->scan);
    if (moved > 0) {
        fprintf(stderr, "%" PRIu64 " keys moved between nodes meanwhile and are missing.\n", moved);
    }
}

/* Scans to the end and prints the report. False when nodes are missing in it, or when it failed. */
static bool report_all(struct reporter *reporter) {
    struct scan_batch batch;
    bool is_complete = true;
    for (;;) {
        enum scan_result result = scan_next(reporter->scan, &batch);
        switch (result) {
        case SCAN_BATCH:
            report_batch(reporter, &batch);
            break;
        case SCAN_NODE_LOST:
        case SCAN_FAILED:
            buffer_append_format(&reporter->text, "%s\n", scan_error(reporter->scan));
            warn(reporter);
            is_complete = false;
            if (result == SCAN_FAILED) return false;
            break;
        case SCAN_DONE:
        case SCAN_STOPPED:
            report_end(reporter, result == SCAN_STOPPED);
            return is_complete;
        }
    }
}

/* The terminal that may show how the scan goes on: standard output, or standard error while the
 * report itself goes to a file. In a pipeline neither, since another program writes there too. */
static FILE *find_terminal(void) {
    struct stat status;
    if (!terminal_is_editable()) return NULL;
    if (isatty(STDOUT_FILENO)) return stdout;
    bool has_file = fstat(STDOUT_FILENO, &status) == 0 && S_ISREG(status.st_mode);
    return has_file && isatty(STDERR_FILENO) ? stderr : NULL;
}

/* Runs the report, which it takes. Returns the exit status. */
static int run_report(const struct cli_options *options, struct scan_report *report) {
    int stop_fd = interrupt_open();
    struct scan_settings settings = read_settings(options, report->kind->questions, stop_fd);
    struct reporter reporter = {.scan = scan_create(&settings), .report = report};
    bool is_complete = false;
    bool is_done = false;
    report->profile = options->profile;
    reporter.view_file = find_terminal();
    reporter.view.has_color = run_has_color(options, reporter.view_file != NULL);
    report->is_live = reporter.view_file == stdout;
    if (scan_nodes_add(reporter.scan, options, true, &is_complete)) {
        report->key_count = scan_key_count(reporter.scan);
        printf("%s", report->kind->introduction);
        fflush(stdout);
        interrupt_catch(stop_fd);
        is_done = report_all(&reporter);
    }
    interrupt_release(stop_fd);
    report->kind->destroy(report);
    scan_destroy(reporter.scan);
    buffer_deinit(&reporter.text);
    buffer_deinit(&reporter.out);
    return is_done && is_complete ? 0 : 1;
}

int run_big_keys(const struct cli_options *options, bool is_terminal UNUSED) {
    return run_report(options, big_keys_create(false));
}

int run_memory_keys(const struct cli_options *options, bool is_terminal UNUSED) {
    return run_report(options, big_keys_create(true));
}

int run_key_stats(const struct cli_options *options, bool is_terminal UNUSED) {
    return run_report(options, key_stats_create((size_t)options->scan.top_count));
}

int run_hot_keys(const struct cli_options *options, bool is_terminal) {
    int status;
    // Under other names the tool says what those say.
    bool is_free = strcmp(options->profile->tool, "dunlin-cli") == 0;
    if (is_free && recent_keys_show(options, is_terminal, &status)) return status;
    return run_report(options, hot_keys_report_create((size_t)options->scan.hot_count));
}
