/* Arithmetic on the numbers of documents, for commands and for paths. */
#pragma once

#include "server/types/json/json_number.h"

enum json_operation {
    JSON_ADD,
    JSON_SUBTRACT,
    JSON_MULTIPLY,
    JSON_DIVIDE,
    JSON_REMAINDER,
    JSON_POWER
};

/* The exact result for two integers. False: an operand is a double, the operation is a division, or the
 * result is no integer that a document can hold. */
MUST_USE bool json_compute_integer(enum json_operation operation, struct json_number a,
                                   struct json_number b, struct json_number *out);

/* The result may be infinite or NaN. */
double json_compute_double(enum json_operation operation, struct json_number a,
                           struct json_number b);
