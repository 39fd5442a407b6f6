#include "server/lifecycle/file_claims.h"

#include <fcntl.h>

#include "server/base/crc.h"

int file_claims_open(void) {
    return open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

bool file_claims_add(int folder, const char *name) {
    struct flock lock = {
        .l_type = F_RDLCK,
        .l_whence = SEEK_SET,
        .l_start = (off_t)(crc64(0, bytes_of_text(name)) >> 2),
        .l_len = 1,
    };
    if (fcntl(folder, F_OFD_SETLK, &lock) != 0) return true;
    lock.l_type = F_WRLCK;
    return fcntl(folder, F_OFD_GETLK, &lock) != 0 || lock.l_type == F_UNLCK;
}
