/* What the three paths answer. */
#include <string.h>

#include "server/base/compiler.h"
#include "server/http/http_internal.h"

static const char plain[] = "text/plain; charset=utf-8";
static const char *const metrics_types[METRICS_FORMATS] = {
    [METRICS_OPEN] = "application/openmetrics-text; version=1.0.0; charset=utf-8",
    [METRICS_PROMETHEUS] = "text/plain; version=0.0.4; charset=utf-8",
};

struct request {
    const struct command_modules *modules;
    struct exposition *exposition;
    enum metrics_format format;
    const char *mode;
};

static void answer_live(const struct request *request, struct http_answer *out) {
    (void)request;
    buffer_append_text(&out->text, "ok\n");
}

static void answer_ready(const struct request *request, struct http_answer *out) {
    if (request->mode != NULL && strcmp(request->mode, "rollout") != 0) {
        out->status = 400;
        buffer_append_text(&out->text, "The only mode is rollout.\n");
        return;
    }
    struct readiness readiness = request->mode != NULL
                                     ? http_readiness_for_rollouts(request->modules)
                                     : http_readiness_for_clients(request->modules);
    if (readiness.reasons != 0) {
        readiness_append_lines(readiness, &out->text);
        out->status = 503;
    } else {
        buffer_append_text(&out->text, "ok\n");
    }
}

/* These two are true at this moment, whatever the age of the others. */
static void append_present_state(const struct request *request, uint64_t age_ms,
                                 struct buffer *out) {
    static const struct metric ready = {.name = "ready", .help = "Whether /readyz answers 200."};
    static const struct metric age = {.name = "metrics_age",
                                      .unit = UNIT_MILLISECONDS,
                                      .help = "Time since the metrics above were read."};
    bool is_ready = http_readiness_for_clients(request->modules).reasons == 0;
    metrics_expose_gauge(&ready, is_ready, request->format, out);
    if (age_ms != UINT64_MAX) metrics_expose_gauge(&age, (double)age_ms, request->format, out);
}

static void answer_metrics(const struct request *request, struct http_answer *out) {
    out->type = metrics_types[request->format];
    uint64_t age_ms = exposition_append(request->exposition, request->format, &out->text);
    append_present_state(request, age_ms, &out->text);
    metrics_expose_end(request->format, &out->text);
}

static const struct route {
    const char *path;
    void (*answer)(const struct request *request, struct http_answer *out);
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
                 const struct http_request *request, struct http_answer *out) {
    const struct route *route = route_of(request->path);
    *out = (struct http_answer){.status = 200, .type = plain};
    if (route == NULL) {
        out->status = 404;
        buffer_append_text(&out->text, "There are /livez, /readyz and /metrics.\n");
    } else if (!is_read(request->method)) {
        out->status = 405;
        out->allow = "GET, HEAD";
        buffer_append_text(&out->text, "Use GET.\n");
    } else {
        route->answer(&(struct request){modules, exposition, request->format, request->mode}, out);
    }
}
