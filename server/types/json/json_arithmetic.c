#include "server/types/json/json_arithmetic.h"

#include <math.h>

static bool multiply(struct json_number a, struct json_number b, struct json_number *out) {
    struct json_number product = {.is_negative = a.is_negative != b.is_negative};
    return !__builtin_mul_overflow(a.digits, b.digits, &product.digits) &&
           json_number_of_i128(json_number_to_i128(product), out);
}

static bool raise_to(struct json_number base, uint64_t power, struct json_number *out) {
    struct json_number result = {.digits = 1};
    for (; power > 0; power /= 2) {
        if (power % 2 != 0 && !multiply(result, base, &result)) return false;
        if (power > 1 && !multiply(base, base, &base)) return false;
    }
    *out = result;
    return true;
}

bool json_compute_integer(enum json_operation operation, struct json_number a, struct json_number b,
                          struct json_number *out) {
    if (a.is_double || b.is_double) return false;
    __int128_t x = json_number_to_i128(a);
    __int128_t y = json_number_to_i128(b);
    switch (operation) {
    case JSON_ADD:
        return json_number_of_i128(x + y, out);
    case JSON_SUBTRACT:
        return json_number_of_i128(x - y, out);
    case JSON_MULTIPLY:
        return multiply(a, b, out);
    case JSON_REMAINDER:
        return y != 0 && json_number_of_i128(x % y, out);
    case JSON_POWER:
        return y >= 0 && raise_to(a, b.digits, out);
    default:
        return false;
    }
}

double json_compute_double(enum json_operation operation, struct json_number a,
                           struct json_number b) {
    double x = json_number_to_double(a);
    double y = json_number_to_double(b);
    switch (operation) {
    case JSON_ADD:
        return x + y;
    case JSON_SUBTRACT:
        return x - y;
    case JSON_MULTIPLY:
        return x * y;
    case JSON_DIVIDE:
        return x / y;
    case JSON_REMAINDER:
        return fmod(x, y);
    default:
        return pow(x, y);
    }
}
