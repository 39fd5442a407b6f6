#include "tests/world/library/descriptors.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/ioctl.h>
#include <sys/stat.h>

#include "tests/world/library/readiness.h"
#include "tests/world/library/world.h"

static struct descriptor_table *own_table(void) {
    return current_task->process->descriptors;
}

struct file *descriptors_find(int fd) {
    return is_simulated() && fd >= 0 && fd < own_table()->end ? own_table()->files[fd] : NULL;
}

struct file *descriptors_find_kind(int fd, enum file_kind kind) {
    struct file *file = descriptors_find(fd);
    return file != NULL && file->kind == kind ? file : NULL;
}

bool file_release(struct file *file) {
    if (--file->references > 0) return true;
    readiness_forget_file(file);
    if (file->kind == FILE_SOCKET) sockets_destroy(file->socket);
    file->inode = 0;
    POOL_RETURN(world->files.files, file);
    return false;
}

static void assign(struct descriptor_table *table, int fd, struct file *file) {
    if (file == NULL && (fd < 0 || fd >= table->end)) return;
    REQUIRE(fd < DESCRIPTORS_MAX, "a process has too many descriptors");
    struct file *previous = table->files[fd];
    table->files[fd] = file;
    if (fd >= table->end) table->end = fd + 1;
    if (file != NULL) file->references++;
    if (previous != NULL) (void)file_release(previous);
}

static ino_t socket_inode(int fd) {
    struct stat about;
    return REAL(fstat)(fd, &about) == 0 && S_ISSOCK(about.st_mode) ? about.st_ino : 0;
}

struct file *descriptors_create(int fd, enum file_kind kind, bool is_nonblocking) {
    struct file *file = POOL_TAKE(world->files.files, "open files");
    *file = (struct file){.kind = kind,
                          .is_nonblocking = is_nonblocking,
                          .inode = kind == FILE_SOCKET ? socket_inode(fd) : 0};
    assign(own_table(), fd, file);
    return file;
}

/* -- fork, exec and exit -- */

void descriptors_copy(struct descriptor_table *to, const struct descriptor_table *from) {
    for (int fd = 0; fd < from->end; fd++)
        if (from->files[fd] != NULL && KERNEL(fcntl, fd, F_GETFD) >= 0)
            assign(to, fd, from->files[fd]);
}

void descriptors_close_all(struct descriptor_table *table) {
    for (int fd = 0; fd < table->end; fd++)
        assign(table, fd, NULL);
    table->end = 0;
}

static struct file *find_inherited(int fd) {
    ino_t inode = socket_inode(fd);
    for (size_t i = 0; inode != 0 && i < world->files.files.state.end; i++)
        if (world->files.files.items[i].inode == inode) return &world->files.files.items[i];
    return NULL;
}

static int number_of(const char *name) {
    int number = name[0] == '.' ? -1 : 0;
    for (; *name >= '0' && *name <= '9'; name++)
        number = number * 10 + *name - '0';
    return number;
}

void descriptors_discover(struct descriptor_table *table) {
    _Alignas(struct dirent64) char entries[4096];
    int folder = (int)KERNEL(openat, AT_FDCWD, "/proc/self/fd", O_RDONLY | O_DIRECTORY);
    for (ssize_t len; (len = getdents64(folder, entries, sizeof(entries))) > 0;) {
        for (ssize_t at = 0; at < len; at += ((struct dirent64 *)&entries[at])->d_reclen) {
            int fd = number_of(((struct dirent64 *)&entries[at])->d_name);
            struct file *file = find_inherited(fd);
            if (file != NULL) assign(table, fd, file);
        }
    }
    KERNEL(close, folder);
    for (int fd = 0; fd < table->end; fd++)
        if (table->files[fd] != NULL && socket_inode(fd) == 0) assign(table, fd, NULL);
}

/* -- replaced functions -- */

static bool is_reserved(int fd) {
    return world != NULL && fd >= FD_WORLD && fd < FD_RESERVED_END;
}

EXPORT int close(int fd) {
    if (is_reserved(fd)) return 0;
    if (is_simulated()) {
        scheduler_note_kernel_change();
        assign(own_table(), fd, NULL);
    }
    return REAL(close)(fd);
}

EXPORT int close_range(unsigned first, unsigned last, int flags) {
    if (is_simulated() && (flags & CLOSE_RANGE_CLOEXEC) == 0) {
        scheduler_note_kernel_change();
        for (unsigned fd = first; fd <= last && fd < (unsigned)own_table()->end; fd++)
            assign(own_table(), (int)fd, NULL);
    }
    if (world == NULL || last < FD_WORLD || first >= FD_RESERVED_END)
        return (int)KERNEL(close_range, first, last, flags);
    if (first < FD_WORLD && KERNEL(close_range, first, FD_WORLD - 1, flags) != 0) return -1;
    return last < FD_RESERVED_END ? 0 : (int)KERNEL(close_range, FD_RESERVED_END, last, flags);
}

EXPORT void closefrom(int first) {
    (void)close_range((unsigned)first, UINT_MAX, 0);
}

static int note_duplicate(int fd, int duplicate) {
    if (duplicate < 0 || !is_simulated()) return duplicate;
    assign(own_table(), duplicate, descriptors_find(fd));
    return duplicate;
}

EXPORT int dup(int fd) {
    return note_duplicate(fd, REAL(dup)(fd));
}

EXPORT int dup2(int fd, int duplicate) {
    if (is_reserved(duplicate)) return duplicate;
    return note_duplicate(fd, REAL(dup2)(fd, duplicate));
}

EXPORT int dup3(int fd, int duplicate, int flags) {
    if (is_reserved(duplicate)) return duplicate;
    return note_duplicate(fd, REAL(dup3)(fd, duplicate, flags));
}

EXPORT int fcntl(int fd, int command, ...) {
    va_list list;
    va_start(list, command);
    long argument = va_arg(list, long);
    va_end(list);
    struct file *file = descriptors_find(fd);
    int result = REAL(fcntl)(fd, command, argument);
    if (command == F_DUPFD || command == F_DUPFD_CLOEXEC) return note_duplicate(fd, result);
    if (command == F_SETFL && file != NULL) file->is_nonblocking = (argument & O_NONBLOCK) != 0;
    return result;
}
EXPORT_ALIAS(fcntl64, fcntl);

EXPORT int ioctl(int fd, unsigned long request, ...) {
    va_list list;
    va_start(list, request);
    int *argument = va_arg(list, int *);
    va_end(list);
    struct file *file = descriptors_find(fd);
    if (file != NULL && request == FIONBIO) file->is_nonblocking = *argument != 0;
    if (file != NULL && file->kind == FILE_SOCKET && sockets_count(file->socket, request, argument))
        return 0;
    return REAL(ioctl)(fd, request, argument);
}
