#include "server/types/timeseries/query/filter.h"

bool filter_parse(struct bytes text, struct filter *out) {
    const uint8_t *sign = text.len == 0 ? NULL : memchr(text.data, '=', text.len);
    if (sign == NULL) return false;
    size_t at = (size_t)(sign - text.data);
    bool is_unequal = at > 0 && text.data[at - 1] == '!';
    struct bytes values = bytes_from(text, at + 1);
    *out = (struct filter){
        .name = bytes_part(text, 0, at - is_unequal),
        .values = values,
        .is_list = bytes_start_with(values, "("),
        .takes_any_value = values.len == 0,
        .is_negated = is_unequal != (values.len == 0),
    };
    if (out->name.len == 0) return false;
    if (!out->is_list) return true;
    if (values.data[values.len - 1] != ')' || values.data[values.len - 2] == ',') return false;
    values = out->values = bytes_part(values, 1, values.len - 2);
    for (struct bytes value; filter_take_value(out, &values, &value);) {
        if (value.len == 0) return false;
    }
    return true;
}

bool filter_take_value(const struct filter *filter, struct bytes *rest, struct bytes *out) {
    if (rest->len == 0) return false;
    const uint8_t *comma = filter->is_list ? memchr(rest->data, ',', rest->len) : NULL;
    *out = bytes_part(*rest, 0, comma == NULL ? rest->len : (size_t)(comma - rest->data));
    *rest = bytes_from(*rest, out->len + (comma != NULL));
    return true;
}

static bool has_value(const struct filter *filter, struct bytes wanted) {
    for (struct bytes rest = filter->values, value; filter_take_value(filter, &rest, &value);) {
        if (bytes_equal(value, wanted)) return true;
    }
    return filter->takes_any_value;
}

bool filter_passes(const struct filter *filter, struct bytes labels) {
    for (struct label label; label_take(&labels, &label);) {
        if (bytes_equal(label.name, filter->name) && has_value(filter, label.value))
            return !filter->is_negated;
    }
    return filter->is_negated;
}
