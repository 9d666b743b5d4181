// Preloaded into a server by sync_delay.py. Delays fsync and fdatasync by one millisecond for each byte of the
// file named by SYNC_DELAY_FILE. Truncating the file releases the calls that are waiting.
#define _GNU_SOURCE
#include <poll.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { STEP_MS = 10 };

static int call_after_delay(long number, int fd) {
    const char *path = getenv("SYNC_DELAY_FILE");
    struct stat file;
    for (off_t waited_ms = 0; path && stat(path, &file) == 0 && waited_ms < file.st_size;) {
        off_t remaining_ms = file.st_size - waited_ms;
        int step_ms = remaining_ms < STEP_MS ? remaining_ms : STEP_MS;
        poll(nullptr, 0, step_ms);
        waited_ms += step_ms;
    }
    return syscall(number, fd);
}

int fsync(int fd) { return call_after_delay(SYS_fsync, fd); }

int fdatasync(int fd) { return call_after_delay(SYS_fdatasync, fd); }
