#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include <criterion/criterion.h>

#include "server/base/spill_file.h"

Test(spill_file, a_write_that_the_disk_has_lost_is_an_error) {
    struct spill_file file;
    struct spill_block block = {0};
    uint8_t data[SPILL_BLOCK_BYTES];
    uint8_t out[5000];
    for (size_t i = 0; i < sizeof(data); i++)
        data[i] = (uint8_t)(i % 251);
    cr_assert(spill_file_open(&file, AT_FDCWD) && spill_file_write(&file, &block, data));
    cr_assert(spill_file_read(&file, &block, 4000, sizeof(out), out));
    cr_assert_arr_eq(out, data + 4000, sizeof(out));
    cr_assert_eq(pwrite(file.fd, "\xff", 1, 8999), 1);
    cr_assert(!spill_file_read(&file, &block, 4000, sizeof(out), out) && errno == EIO);
    spill_file_close(&file);
}
