// A TCP proxy that holds every byte for a fixed time. See delay_proxy.py.
//
// Each argument is FD:PORT: a listening socket that this process has inherited, and the loopback port to which its
// connections are forwarded. Each line on standard input sets the one-way delay in microseconds. The reply has the
// number of chunks that were delivered since the previous line, and the sum of their lateness in nanoseconds.
//
// A chunk is due one delay after the kernel received it. The time that this process takes to wake up and read it is
// therefore part of the delay, and is not added to it.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { LISTENERS_MAX = 32, CONNECTIONS_MAX = 128, READ_BYTES = 1 << 18 };
// The limit for one direction of a connection. It allows 320 MiB/s at a one-way delay of 100 ms.
static const size_t QUEUED_BYTES_MAX = 32 << 20;
static const int64_t SECOND_NS = 1000000000;
static const int64_t CONNECT_RETRY_NS = 10000000;

// Bytes that wait for their time. An empty chunk marks the end of the stream.
typedef struct Chunk {
  struct Chunk *next;
  int64_t due_ns;
  size_t length, sent;
  char bytes[];
} Chunk;

// One socket of a connection, with the bytes that it has received for the other one.
typedef struct {
  int fd;
  Chunk *first, *last;
  size_t queued_bytes;
  bool has_ended, is_other_full;
} Side;

// sides[0] is the accepted socket. The descriptor of sides[1] is -1 until the target has accepted too.
typedef struct {
  Side sides[2];
  int target_port;
  int64_t connect_until_ns;
} Connection;

static Connection connections[CONNECTIONS_MAX];
static int connection_count;
static int64_t delay_ns, delivered_chunks, lateness_ns;

static int64_t nanoseconds(struct timespec time) { return time.tv_sec * SECOND_NS + time.tv_nsec; }

// The kernel's timestamps use the real-time clock.
static int64_t now_ns(void) {
  struct timespec time;
  clock_gettime(CLOCK_REALTIME, &time);
  return nanoseconds(time);
}

static void configure(int fd) {
  int on = 1;
  setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  setsockopt(fd, SOL_SOCKET, SO_TIMESTAMPNS, &on, sizeof on);
}

static void accept_connection(int listener, int target_port) {
  int fd = accept(listener, nullptr, nullptr);
  if (fd < 0) return;
  if (connection_count == CONNECTIONS_MAX) errx(1, "more than %d connections", CONNECTIONS_MAX);
  configure(fd);
  connections[connection_count++] = (Connection){
      .sides = {{.fd = fd}, {.fd = -1}}, .target_port = target_port, .connect_until_ns = now_ns() + SECOND_NS};
}

// Returns false once the target has refused for a second. A ZooKeeper follower may connect before its leader listens.
static bool connect_target(Connection *connection) {
  struct sockaddr_in address = {
      .sin_family = AF_INET, .sin_port = htons(connection->target_port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
  int fd = socket(AF_INET, SOCK_STREAM, 0);
  if (fd < 0) err(1, "socket");
  configure(fd);
  if (connect(fd, (struct sockaddr *)&address, sizeof address) == 0) {
    connection->sides[1].fd = fd;
    return true;
  }
  close(fd);
  return now_ns() < connection->connect_until_ns;
}

static void receive(Side *side) {
  static char bytes[READ_BYTES];
  union {
    struct cmsghdr header;
    char space[CMSG_SPACE(sizeof(struct timespec))];
  } control;
  struct iovec buffer = {bytes, sizeof bytes};
  struct msghdr message = {
      .msg_iov = &buffer, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
  ssize_t received = recvmsg(side->fd, &message, MSG_DONTWAIT);
  if (received < 0 && errno == EAGAIN) return;

  size_t length = received < 0 ? 0 : received;
  struct cmsghdr *stamp = length ? CMSG_FIRSTHDR(&message) : nullptr;
  int64_t arrival_ns = stamp ? nanoseconds(*(struct timespec *)CMSG_DATA(stamp)) : now_ns();
  Chunk *chunk = malloc(sizeof *chunk + length);
  if (!chunk) err(1, "malloc");
  *chunk = (Chunk){.due_ns = arrival_ns + delay_ns, .length = length};
  memcpy(chunk->bytes, bytes, length);
  if (side->first) {
    side->last->next = chunk;
  } else {
    side->first = chunk;
  }
  side->last = chunk;
  side->queued_bytes += length;
  side->has_ended = length == 0;
}

static void drop_first(Side *side) {
  Chunk *chunk = side->first;
  side->first = chunk->next;
  side->queued_bytes -= chunk->length;
  free(chunk);
}

// Sends the chunks that are due. Returns false if the connection has ended.
static bool deliver(Side *side, int other_fd) {
  side->is_other_full = false;
  int64_t time_ns;
  while (side->first && side->first->due_ns <= (time_ns = now_ns())) {
    Chunk *chunk = side->first;
    if (chunk->length == 0) return false;
    ssize_t sent = send(other_fd, chunk->bytes + chunk->sent, chunk->length - chunk->sent, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (sent < 0 && errno != EAGAIN) return false;
    if (sent > 0) chunk->sent += sent;
    if (chunk->sent < chunk->length) {
      side->is_other_full = true;
      break;
    }
    delivered_chunks++;
    lateness_ns += time_ns - chunk->due_ns;
    drop_first(side);
  }
  return true;
}

static void disconnect(Connection *connection) {
  for (int i = 0; i < 2; i++) {
    Side *side = &connection->sides[i];
    while (side->first) drop_first(side);
    if (side->fd >= 0) close(side->fd);
  }
  *connection = connections[--connection_count];
}

// Connects or delivers as far as possible. Returns false if the connection has ended.
static bool advance(Connection *connection) {
  Side *near = &connection->sides[0], *far = &connection->sides[1];
  if (far->fd < 0) return connect_target(connection);
  return deliver(near, far->fd) && deliver(far, near->fd);
}

// Sets what to wait for on the two sockets of a connection. Returns when it must be advanced at the latest.
static int64_t plan_wait(const Connection *connection, struct pollfd polled[2]) {
  bool is_connected = connection->sides[1].fd >= 0;
  int64_t wake_ns = is_connected ? INT64_MAX : now_ns() + CONNECT_RETRY_NS;
  for (int i = 0; i < 2; i++) {
    const Side *side = &connection->sides[i], *other = &connection->sides[1 - i];
    bool may_read = is_connected && !side->has_ended && side->queued_bytes < QUEUED_BYTES_MAX;
    short events = (may_read ? POLLIN : 0) | (other->is_other_full ? POLLOUT : 0);
    polled[i] = (struct pollfd){.fd = events ? side->fd : -1, .events = events};
    if (side->first && !side->is_other_full && side->first->due_ns < wake_ns) wake_ns = side->first->due_ns;
  }
  return wake_ns;
}

static void run_command(void) {
  char line[32];
  if (!fgets(line, sizeof line, stdin)) exit(0);
  delay_ns = atoll(line) * 1000;
  printf("%lld %lld\n", (long long)delivered_chunks, (long long)lateness_ns);
  fflush(stdout);
  delivered_chunks = lateness_ns = 0;
}

int main(int argc, char **argv) {
  // Standard input comes first, then the listeners at the positions of their arguments, then the connections.
  static struct pollfd polled[1 + LISTENERS_MAX + 2 * CONNECTIONS_MAX] = {{.fd = STDIN_FILENO, .events = POLLIN}};
  int target_ports[1 + LISTENERS_MAX];
  if (argc > 1 + LISTENERS_MAX) errx(2, "more than %d ports", LISTENERS_MAX);
  for (int i = 1; i < argc; i++) {
    if (sscanf(argv[i], "%d:%d", &polled[i].fd, &target_ports[i]) != 2) errx(2, "%s is not FD:PORT", argv[i]);
    polled[i].events = POLLIN;
  }
  // A network does not wait for the host's CPUs. If the priority is refused, the lateness shows the effect.
  sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){.sched_priority = 1});
  prctl(PR_SET_TIMERSLACK, 1);

  struct pollfd *sockets = &polled[argc];
  for (;;) {
    for (int i = connection_count - 1; i >= 0; i--) {
      if (!advance(&connections[i])) disconnect(&connections[i]);
    }
    int64_t wake_ns = now_ns() + SECOND_NS;
    for (int i = 0; i < connection_count; i++) {
      int64_t due_ns = plan_wait(&connections[i], &sockets[2 * i]);
      if (due_ns < wake_ns) wake_ns = due_ns;
    }
    int64_t wait_ns = wake_ns - now_ns();
    if (wait_ns < 0) wait_ns = 0;
    struct timespec timeout = {wait_ns / SECOND_NS, wait_ns % SECOND_NS};
    if (ppoll(polled, argc + 2 * connection_count, &timeout, nullptr) <= 0) continue;

    for (int i = 0; i < 2 * connection_count; i++) {
      bool has_input = (sockets[i].events & POLLIN) && (sockets[i].revents & ~POLLOUT);
      if (has_input) receive(&connections[i / 2].sides[i % 2]);
    }
    for (int i = 1; i < argc; i++) {
      if (polled[i].revents) accept_connection(polled[i].fd, target_ports[i]);
    }
    if (polled[0].revents) run_command();
  }
}
