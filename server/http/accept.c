#include "server/http/accept.h"

#include "server/base/number.h"

/* What the most specific media range that matches says of a type (RFC 9110, 12.5.1). */
struct preference {
    double quality;
    unsigned specificity; /* 0: no range matches. */
    size_t position;
};

/* Takes the text before the next `separator` that is not quoted. */
static struct bytes take_part(struct bytes *rest, uint8_t separator) {
    size_t len = 0;
    for (bool is_quoted = false; len < rest->len && (is_quoted || rest->data[len] != separator);
         len++) {
        if (rest->data[len] == '"') is_quoted = !is_quoted;
    }
    struct bytes part = bytes_trim(bytes_of(rest->data, len));
    *rest = bytes_from(*rest, len < rest->len ? len + 1 : len);
    return part;
}

static double quality_of(struct bytes parameters) {
    while (parameters.len > 0) {
        struct bytes value = take_part(&parameters, ';');
        double quality;
        if (bytes_equal_text_nocase(take_part(&value, '='), "q") &&
            number_parse_double(value, &quality))
            return quality;
    }
    return 1;
}

static struct preference preference_for(struct bytes header, const char *type, const char *family) {
    struct preference best = {0};
    for (size_t position = 0; header.len > 0; position++) {
        struct bytes parameters = take_part(&header, ',');
        struct bytes range = take_part(&parameters, ';');
        unsigned specificity = bytes_equal_text_nocase(range, type)     ? 3
                               : bytes_equal_text_nocase(range, family) ? 2
                               : bytes_equal_text(range, "*/*")         ? 1
                                                                        : 0;
        if (specificity == 0 || specificity < best.specificity) continue;
        double quality = quality_of(parameters);
        if (specificity > best.specificity || quality > best.quality)
            best = (struct preference){quality, specificity, position};
    }
    return best;
}

static bool is_preferred(struct preference a, struct preference b) {
    if (a.quality != b.quality) return a.quality > b.quality;
    if (a.specificity != b.specificity) return a.specificity > b.specificity;
    return a.position < b.position;
}

enum metrics_format accept_metrics_format(struct bytes header) {
    struct preference open =
        preference_for(header, "application/openmetrics-text", "application/*");
    struct preference text = preference_for(header, "text/plain", "text/*");
    return text.quality > 0 && is_preferred(text, open) ? METRICS_PROMETHEUS : METRICS_OPEN;
}
