// Preloaded into a server by sync_delay.py. Delays fsync and fdatasync by one millisecond for each byte of the
// file named by SYNC_DELAY_FILE. Truncating the file releases the calls that are waiting. The file named by
// SYNC_SPACING_FILE limits the rate: the calls of one process start at least one microsecond apart for each byte.
#define _GNU_SOURCE
#include <poll.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { STEP_MS = 10 };

static void wait_for_turn(void) {
    static atomic_llong next_ns;
    const char *path = getenv("SYNC_SPACING_FILE");
    struct stat file;
    if (!path || stat(path, &file) != 0 || file.st_size == 0) return;
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    long long now_ns = time.tv_sec * 1000000000LL + time.tv_nsec, start_ns, seen_ns = next_ns;
    do start_ns = seen_ns > now_ns ? seen_ns : now_ns;
    while (!atomic_compare_exchange_weak(&next_ns, &seen_ns, start_ns + file.st_size * 1000));
    time = (struct timespec){start_ns / 1000000000, start_ns % 1000000000};
    while (start_ns > now_ns && clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL)) {}
}

static int call_after_delay(long number, int fd) {
    wait_for_turn();
    const char *path = getenv("SYNC_DELAY_FILE");
    struct stat file;
    for (off_t waited_ms = 0; path && stat(path, &file) == 0 && waited_ms < file.st_size;) {
        off_t remaining_ms = file.st_size - waited_ms;
        int step_ms = remaining_ms < STEP_MS ? remaining_ms : STEP_MS;
        poll(NULL, 0, step_ms);
        waited_ms += step_ms;
    }
    return syscall(number, fd);
}

int fsync(int fd) { return call_after_delay(SYS_fsync, fd); }

int fdatasync(int fd) { return call_after_delay(SYS_fdatasync, fd); }
