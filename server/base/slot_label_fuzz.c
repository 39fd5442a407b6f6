#include "server/base/slot_label.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    enum slot_label label;
    struct slot_set slots;
    slot_label_parse(bytes_of(data, size), &label, &slots);
    return 0;
}
