// A preloaded library for the power failure test.
//
// REFUSE_DIRECT imitates a file system without direct I/O. SKIP_SYNC injects a bug: files whose names end with its
// value are never synced.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = va_arg(rest, mode_t);
    va_end(rest);
    if (flags & O_DIRECT && getenv("REFUSE_DIRECT")) return errno = EINVAL, -1;
    return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

static int is_skipped(int fd) {
    char link[32], path[PATH_MAX] = "", *suffix = getenv("SKIP_SYNC");
    if (!suffix) return 0;
    sprintf(link, "/proc/self/fd/%d", fd);
    long start = readlink(link, path, sizeof path - 1) - strlen(suffix);
    return start >= 0 && !strcmp(path + start, suffix);
}

int fsync(int fd) { return is_skipped(fd) ? 0 : syscall(SYS_fsync, fd); }

int fdatasync(int fd) { return is_skipped(fd) ? 0 : syscall(SYS_fdatasync, fd); }
