// Preloaded by test_disk_thread.py. If descriptor fd + GATE_OFFSET is open, fdatasync(fd) sends one byte to that
// socket and waits for one in return, which is the errno to fail with, or 0 to succeed.
#include <errno.h>
#include <unistd.h>

enum { GATE_OFFSET = 500 };

int fdatasync(int fd) {
    char outcome = 0;
    if (write(fd + GATE_OFFSET, &outcome, 1) == 1 && read(fd + GATE_OFFSET, &outcome, 1) == 1 && outcome) {
        errno = outcome;
        return -1;
    }
    return 0;
}
