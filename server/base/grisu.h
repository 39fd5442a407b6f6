/* The decimal digits of a double by Loitsch's Grisu2 algorithm.
 *
 * The digits always read back as the same double, but are not always the shortest or the closest that
 * do. Redis stores a text in an array as a double if it equals these digits, so only this algorithm
 * gives every such text back.
 */
#pragma once

#include "server/base/number.h"

#define GRISU_MIN 1e-7
#define GRISU_MAX 1e25

/* `value`, from GRISU_MIN to GRISU_MAX, is the digits times ten to *out_exponent. Returns how
 * many digits there are. */
unsigned grisu_digits(double value, char digits[NUMBER_TEXT_MAX], int *out_exponent);
