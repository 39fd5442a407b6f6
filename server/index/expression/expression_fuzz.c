/* Any text is refused with a message, or can be evaluated on fields of every kind. */
#include "server/base/check.h"
#include "server/index/expression/expression.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct buffer error = {0};
    struct expression *expression = expression_parse(bytes_of(data, size), &error);
    ASSERT((expression == NULL) == (error.len > 0));
    buffer_deinit(&error);
    if (expression == NULL) return 0;
    const struct value kinds[] = {
        value_of_number(-2.5),
        value_of_text(bytes_of(data, size)),
        value_of_list(kinds, 2),
        value_of_text(bytes_of(NULL, 0)),
        value_null(),
        {0},
    };
    struct value fields[EXPRESSION_FIELDS_MAX];
    for (size_t i = 0; i < expression_field_count(expression); i++)
        fields[i] = kinds[expression_field_name(expression, i).data[0] % ARRAY_COUNT(kinds)];
    expression_holds(expression, fields);
    expression_destroy(expression);
    return 0;
}
