/* What restore and history report about the limits of a moment: writes that `latest` leaves out, and times
 * that a step of a clock has made ambiguous. */
#pragma once

#include "tools/cluster/restore/archive_reader.h"

/* `chains` are those of `latest`. False: a segment can't be read, which has been reported. */
MUST_USE bool warn_of_latest(struct archive_reader *reader, const struct latest_moment *latest,
                             const struct chains *chains);
/* Names the steps that have repeated or skipped any of these times. */
void warn_of_clock_steps(const struct archive_reader *reader, struct time_range times);
