/* Linked into the unit tests of a cross build. Criterion runs each test by executing its own program
 * again, which the kernel can't do without a binfmt handler. This puts EMULATOR in front. */
#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef EMULATOR /* The build names the one of its cross file. */
#define EMULATOR "/usr/bin/qemu-aarch64"
#endif

enum { ARGUMENTS_MAX = 64 };

int execve(const char *path, char *const argv[], char *const envp[]) {
    const char *command[ARGUMENTS_MAX + 2] = {EMULATOR, path};
    for (int i = 1; argv[i] != NULL; i++) {
        if (i == ARGUMENTS_MAX) {
            errno = E2BIG;
            return -1;
        }
        command[i + 1] = argv[i];
    }
    return (int)syscall(SYS_execve, EMULATOR, command, envp);
}
