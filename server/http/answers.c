/* What the three paths answer. */
#include <string.h>

#include "server/base/compiler.h"
#include "server/http/http_internal.h"

static const char plain[] = "text/plain; charset=utf-8";
static const char open_metrics[] = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/* Appends a line for each module that has a reason. False: there is none. */
static bool append_reasons(const struct command_modules *modules, struct buffer *out) {
    size_t before = out->len;
    for (MODULE_EACH(module, modules)) {
        const char *reason = module->unready == NULL ? NULL : module->unready(modules);
        if (reason != NULL) buffer_append_format(out, "%s: %s\n", module->name, reason);
    }
    const char *refusal = http_write_refusal(modules);
    if (refusal != NULL) buffer_append_format(out, "writes: %s\n", refusal);
    return out->len > before;
}

static void answer_live(const struct command_modules *modules, struct exposition *exposition,
                        struct http_answer *out) {
    (void)modules;
    (void)exposition;
    buffer_append_text(&out->text, "ok\n");
}

static void answer_ready(const struct command_modules *modules, struct exposition *exposition,
                         struct http_answer *out) {
    (void)exposition;
    if (append_reasons(modules, &out->text)) {
        out->status = 503;
    } else {
        buffer_append_text(&out->text, "ok\n");
    }
}

/* These two are true at this moment, whatever the age of the others. */
static void append_present_state(const struct command_modules *modules, uint64_t age_ms,
                                 struct buffer *out) {
    struct buffer reasons = {0};
    bool is_ready = !append_reasons(modules, &reasons);
    buffer_deinit(&reasons);
    buffer_append_format(out,
                         "# TYPE dunlin_ready gauge\n"
                         "# HELP dunlin_ready Whether /readyz answers 200.\n"
                         "dunlin_ready %d\n",
                         is_ready);
    if (age_ms == UINT64_MAX) return;
    buffer_append_format(out,
                         "# TYPE dunlin_metrics_age_seconds gauge\n"
                         "# UNIT dunlin_metrics_age_seconds seconds\n"
                         "# HELP dunlin_metrics_age_seconds Time since the metrics above were "
                         "read.\n"
                         "dunlin_metrics_age_seconds %llu.%03llu\n",
                         (unsigned long long)(age_ms / 1000), (unsigned long long)(age_ms % 1000));
}

static void answer_metrics(const struct command_modules *modules, struct exposition *exposition,
                           struct http_answer *out) {
    out->type = open_metrics;
    uint64_t age_ms = exposition_append(exposition, &out->text);
    append_present_state(modules, age_ms, &out->text);
    buffer_append_text(&out->text, METRICS_OPEN_END);
}

static const struct route {
    const char *path;
    void (*answer)(const struct command_modules *modules, struct exposition *exposition,
                   struct http_answer *out);
} routes[] = {
    {"/livez", answer_live},
    {"/readyz", answer_ready},
    {"/metrics", answer_metrics},
};

static const struct route *route_of(const char *path) {
    for (size_t i = 0; i < ARRAY_COUNT(routes); i++) {
        if (strcmp(routes[i].path, path) == 0) return &routes[i];
    }
    return NULL;
}

static bool is_read(const char *method) {
    return strcmp(method, "GET") == 0 || strcmp(method, "HEAD") == 0;
}

bool http_wants_metrics(const char *method, const char *path) {
    return is_read(method) && strcmp(path, "/metrics") == 0;
}

void http_answer(const struct command_modules *modules, struct exposition *exposition,
                 const char *method, const char *path, struct http_answer *out) {
    const struct route *route = route_of(path);
    *out = (struct http_answer){.status = 200, .type = plain};
    if (route == NULL) {
        out->status = 404;
        buffer_append_text(&out->text, "There are /livez, /readyz and /metrics.\n");
    } else if (!is_read(method)) {
        out->status = 405;
        out->allow = "GET, HEAD";
        buffer_append_text(&out->text, "Use GET.\n");
    } else {
        route->answer(modules, exposition, out);
    }
}
