#include <criterion/criterion.h>

#include "server/base/compiler.h"
#include "tools/cluster/plan/moment.h"

#define MOMENT_MS UINT64_C(1801404300000) /* 2027-01-31T14:05:00Z */

Test(moment, every_usual_form_is_read) {
    static const struct {
        const char *text;
        unsigned later_ms;
    } cases[] = {
        {"2027-01-31T14:05:00Z", 0},
        {"2027-01-31 14:05:07 UTC", 7000},
        {"2027-01-31t14:05z", 0},
        {"2027-01-31 14:05:00.25utc", 250},
        {"2027-01-31T15:05:00,123456789+01:00", 123},
        {"2027-01-31 19:35:00 +0530", 0},
        {"2027-01-31 9:05:00-05", 0},
        {"2027-02-01 00:05 UTC+10", 0},
        {"20270131T140500Z", 0},
        {"1801404300", 0},
        {"1801404300.0079", 7},
    };
    for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
        uint64_t time_ms;
        cr_assert_eq(moment_parse(cases[i].text, &time_ms), MOMENT_OK, "%s", cases[i].text);
        cr_assert_eq(time_ms, MOMENT_MS + cases[i].later_ms, "%s", cases[i].text);
    }
    cr_assert_str_eq(moment_format(MOMENT_MS + 7).text, "2027-01-31T14:05:00.007Z");
}

Test(moment, a_doubtful_time_is_refused) {
    static const char *const texts[] = {"",
                                        "yesterday",
                                        "2027-01-31",
                                        "2027-02-30T14:05Z",
                                        "2027-13-01T14:05Z",
                                        "2027-01-31T25:05Z",
                                        "2027-01-31T14:05:61Z",
                                        "2027-01-31T14:05 CET",
                                        "2027-01-31T14:05+25",
                                        "2027-01-31T14:05Zx",
                                        "1969-01-31T14:05Z",
                                        "1801404300000",
                                        "-1"};
    uint64_t time_ms;
    for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
        cr_assert_eq(moment_parse(texts[i], &time_ms), MOMENT_INVALID, "%s", texts[i]);
    cr_assert_eq(moment_parse("2027-01-31 14:05:00.5", &time_ms), MOMENT_LACKS_ZONE);
}
