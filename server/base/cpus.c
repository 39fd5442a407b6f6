#include "server/base/cpus.h"

#include <errno.h>
#include <string.h>

#include "server/base/log.h"
#include "server/base/syscall_filter.h"

static bool read_number(const char **text, unsigned *out) {
    if (**text < '0' || **text > '9') return false;
    unsigned value = 0;
    for (; **text >= '0' && **text <= '9' && value < CPU_SETSIZE; (*text)++)
        value = value * 10 + (unsigned)(**text - '0');
    *out = value;
    return value < CPU_SETSIZE;
}

/* A number, or first-last, or first-last:step. */
static bool read_range(const char **text, cpu_set_t *out) {
    unsigned first;
    unsigned step = 1;
    if (!read_number(text, &first)) return false;
    unsigned last = first;
    if (**text == '-') {
        ++*text;
        if (!read_number(text, &last) || last < first) return false;
        if (**text == ':') {
            ++*text;
            if (!read_number(text, &step) || step == 0) return false;
        }
    }
    for (unsigned cpu = first; cpu <= last; cpu += step)
        CPU_SET(cpu, out);
    return true;
}

bool cpu_list_parse(const char *text, cpu_set_t *out) {
    CPU_ZERO(out);
    while (read_range(&text, out)) {
        if (*text == '\0') return true;
        if (*text++ != ',') return false;
    }
    return false;
}

void cpu_list_apply(const char *text) {
    cpu_set_t cpus;
    if (text[0] == '\0') return;
    if (!cpu_list_parse(text, &cpus)) {
        log_warning("'%s' is not a list of processors such as 0,2,8-15: using all", text);
    } else if (!syscall_filter_allows(SYSCALL_SCHED_SETAFFINITY) ||
               sched_setaffinity(0, sizeof(cpus), &cpus) != 0) {
        log_warning("A thread can't be bound to the processors %s: %s", text, strerror(errno));
    }
}
