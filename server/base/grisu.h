/* The decimal digits of a double by Loitsch's Grisu2 algorithm.
 *
 * The digits always read back as the same double, but are not always the shortest or the closest that
 * do. Redis and Valkey print these digits, and scripts store them in values and names, so a better
 * algorithm would give other data.
 */
#pragma once

#include "server/base/number.h"

/* `value`, which is finite and above zero, is the digits times ten to *out_exponent. Returns how many
 * digits there are. */
unsigned grisu_digits(double value, char digits[NUMBER_TEXT_MAX], int *out_exponent);
