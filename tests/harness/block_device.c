// Serves an in-memory drive as a FUSE file, for use under a loop device. `block_device.py` controls it.
//
// Usage: block_device MOUNT_POINT SIZE_BYTES SECTOR_BYTES HAS_CACHE
//
// Each line of the input is a command, and is answered with the counters. The drive stops at the end of the input.
// A request takes effect when it completes, so a power failure finds some writes in flight.
#define _GNU_SOURCE
#define FUSE_USE_VERSION 35
#include <errno.h>
#include <fuse3/fuse_lowlevel.h>
#include <math.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

// For how long an idle drive saves up its limits.
static const double BURST_S = 0.01;

struct request {
    STAILQ_ENTRY(request) next;
    fuse_req_t handle;
    enum { READ, WRITE, FLUSH } kind;
    double due_s;
    size_t offset, length;
    char data[];
};

static STAILQ_HEAD(, request) in_flight = STAILQ_HEAD_INITIALIZER(in_flight);
// The completed writes in the volatile cache, newest first. Each holds the data that it replaced.
static STAILQ_HEAD(, request) cached = STAILQ_HEAD_INITIALIZER(cached);
// The writes that contain `held_text`. Other requests overtake them.
static STAILQ_HEAD(, request) held = STAILQ_HEAD_INITIALIZER(held);
static char *content, failing_text[64], held_text[64];
static size_t size, sector;
static int has_cache, is_hung, is_off, failures_left;
static double latency_s, operation_s, byte_s, admitted_s;
static long writes, overlapping_writes, failed_writes, held_writes;

static double now_s(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

// Copies each sector of a request's data to the drive with the given probability.
static void store_some(struct request *request, double probability) {
    for (size_t at = 0; at < request->length; at += sector)
        if (drand48() < probability) memcpy(content + request->offset + at, request->data + at, sector);
}

static void empty_cache(double loss_probability) {
    for (struct request *undo; (undo = STAILQ_FIRST(&cached)); free(undo)) {
        STAILQ_REMOVE_HEAD(&cached, next);
        store_some(undo, loss_probability);
    }
}

static void complete(struct request *request) {
    char *target = content + request->offset;
    if (is_off) {
        fuse_reply_err(request->handle, EIO);
    } else if (request->kind == READ) {
        fuse_reply_buf(request->handle, target, request->length);
    } else if (request->kind == FLUSH) {
        empty_cache(0);
        fuse_reply_err(request->handle, 0);
    } else if (failures_left && memmem(request->data, request->length, failing_text, strlen(failing_text))) {
        failures_left--, failed_writes++;
        fuse_reply_err(request->handle, EIO);
    } else {
        if (has_cache) {
            struct request *undo = malloc(sizeof *undo + request->length);
            *undo = *request;
            memcpy(undo->data, target, request->length);
            STAILQ_INSERT_HEAD(&cached, undo, next);
        }
        memcpy(target, request->data, request->length);
        fuse_reply_write(request->handle, request->length);
    }
    free(request);
}

static void submit(fuse_req_t handle, int kind, size_t offset, size_t length, const char *data) {
    struct request *request = malloc(sizeof *request + (data ? length : 0));
    double arrived_s = now_s();
    admitted_s = fmax(admitted_s, arrived_s - BURST_S) + fmax(operation_s, byte_s * length);
    *request = (struct request){.handle = handle, .kind = kind, .offset = offset, .length = length};
    request->due_s = fmax(admitted_s, arrived_s) + latency_s;
    if (data) {
        memcpy(request->data, data, length);
        writes++, overlapping_writes += !STAILQ_EMPTY(&in_flight);
    }
    if (data && held_text[0] && memmem(data, length, held_text, strlen(held_text))) {
        STAILQ_INSERT_TAIL(&held, request, next);
        held_writes++;
    } else {
        STAILQ_INSERT_TAIL(&in_flight, request, next);
    }
}

static void release_held(void) {
    STAILQ_CONCAT(&in_flight, &held);
    held_text[0] = 0, held_writes = 0;
}

static void cut_power(long seed) {
    struct request *request;
    srand48(seed);
    empty_cache(fmin(1, 1.5 * drand48()));
    STAILQ_FOREACH(request, &in_flight, next) if (request->kind == WRITE) store_some(request, 0.5);
    is_off = true, is_hung = false;
    release_held();
}

static bool run_command(void) {
    char line[256];
    long seed;
    if (!fgets(line, sizeof line, stdin)) return false;
    sscanf(line, "speed %lf %lf %lf", &latency_s, &operation_s, &byte_s);
    sscanf(line, "hang %d", &is_hung);
    if (!strncmp(line, "hold", strlen("hold"))) {
        release_held();
        sscanf(line, "hold %63s", held_text);
    }
    if (sscanf(line, "fail %d %63s", &failures_left, failing_text) == 1) failing_text[0] = 0;
    if (sscanf(line, "off %ld", &seed) == 1 && !is_off) cut_power(seed);
    if (!strcmp(line, "on\n")) is_off = false;
    return dprintf(STDOUT_FILENO, "%ld %ld %ld %ld\n", writes, overlapping_writes, failed_writes, held_writes) > 0;
}

static void on_init(void *, struct fuse_conn_info *connection) {
    connection->max_background = connection->congestion_threshold = 1024;
    connection->want &= ~(FUSE_CAP_AUTO_INVAL_DATA | FUSE_CAP_SPLICE_READ);
}

static void on_getattr(fuse_req_t handle, fuse_ino_t inode, struct fuse_file_info *) {
    struct stat status = {.st_ino = inode, .st_mode = S_IFREG | 0600, .st_nlink = 1, .st_size = size};
    fuse_reply_attr(handle, &status, 1e6);
}

static void on_read(fuse_req_t handle, fuse_ino_t, size_t length, off_t offset, struct fuse_file_info *) {
    submit(handle, READ, offset, length, nullptr);
}

static void on_write(fuse_req_t handle, fuse_ino_t, const char *data, size_t length, off_t offset,
                     struct fuse_file_info *) {
    submit(handle, WRITE, offset, length, data);
}

static void on_fsync(fuse_req_t handle, fuse_ino_t, int, struct fuse_file_info *) {
    submit(handle, FLUSH, 0, 0, nullptr);
}

int main(int, char **argv) {
    size = atol(argv[2]), sector = atol(argv[3]), has_cache = atoi(argv[4]);
    struct fuse_lowlevel_ops operations = {
        .init = on_init, .getattr = on_getattr, .read = on_read, .write = on_write, .fsync = on_fsync};
    struct fuse_args arguments = FUSE_ARGS_INIT(2, ((char *[]){argv[0], "-oallow_other"}));
    struct fuse_session *session = fuse_session_new(&arguments, &operations, sizeof operations, nullptr);
    if (!(content = calloc(1, size)) || !session || fuse_session_mount(session, argv[1])) return 1;
    // Leave the mount namespace. As its last process, the drive would wait for itself to unmount the file system.
    if (unshare(CLONE_NEWNS) || mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr)) return 1;
    prctl(PR_SET_TIMERSLACK, 1);
    struct pollfd inputs[] = {
        {.fd = STDIN_FILENO, .events = POLLIN},
        {.fd = fuse_session_fd(session), .events = POLLIN},
    };
    struct fuse_buf message = {0};
    while (!fuse_session_exited(session)) {
        struct request *first = is_hung ? nullptr : STAILQ_FIRST(&in_flight);
        double wait_s = first ? first->due_s - now_s() : 60;
        if (wait_s <= 0) {
            STAILQ_REMOVE_HEAD(&in_flight, next);
            complete(first);
        } else if (ppoll(inputs, 2, &(struct timespec){wait_s, fmod(wait_s, 1) * 1e9}, nullptr) > 0) {
            if (inputs[0].revents && !run_command()) break;
            if (inputs[1].revents && fuse_session_receive_buf(session, &message) > 0)
                fuse_session_process_buf(session, &message);
        }
    }
}
