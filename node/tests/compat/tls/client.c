/* Test program for ZooKeeper's C client. Usage: client HOST:PORT [CERTIFICATES]. CERTIFICATES enables TLS.

Pipelines gets with watches, a set that triggers the watches, and more gets, then makes one synchronous call.
Prints what it received, and exits with 0 if every response and the watch event arrived. */

#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <zookeeper.h>

enum { GETS = 20, DEADLINE_S = 30, SESSION_TIMEOUT_MS = 30000 };

static volatile int connected, responses, events;

static void on_session(zhandle_t *, int type, int state, const char *, void *) {
  if (type == ZOO_SESSION_EVENT && state == ZOO_CONNECTED_STATE) connected++;
}

static void on_event(zhandle_t *, int type, int, const char *, void *) {
  events += type == ZOO_CHANGED_EVENT;
}

static void on_data(int code, const char *, int, const struct Stat *, const void *) {
  responses += code == ZOK;
}

static void on_stat(int code, const struct Stat *, const void *) { responses += code == ZOK; }

static int wait_for(volatile int *count, int least) {
  for (time_t end = time(nullptr) + DEADLINE_S; *count < least && time(nullptr) < end;) usleep(1000);
  return *count >= least;
}

int main(int count, char **arguments) {
  zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
  zhandle_t *zh = count > 2
      ? zookeeper_init_ssl(arguments[1], arguments[2], on_session, SESSION_TIMEOUT_MS, nullptr, nullptr, 0)
      : zookeeper_init(arguments[1], on_session, SESSION_TIMEOUT_MS, nullptr, nullptr, 0);
  if (zh == nullptr || !wait_for(&connected, 1)) return puts("no session"), 1;
  char path[64];
  int created = zoo_create(zh, "/c-", "one", 3, &ZOO_OPEN_ACL_UNSAFE, ZOO_SEQUENCE, path, sizeof path);
  for (int i = 0; i < GETS; i++) zoo_awget(zh, path, on_event, nullptr, on_data, nullptr);
  zoo_aset(zh, path, "two", 3, -1, on_stat, nullptr);
  for (int i = 0; i < GETS; i++) zoo_aget(zh, path, 0, on_data, nullptr);
  int responded = wait_for(&responses, 2 * GETS + 1), notified = wait_for(&events, 1);
  struct Stat stat;
  int exists = zoo_exists(zh, path, 0, &stat);
  printf("create %d, responses %d, events %d, exists %d, connections %d\n", created, responses, events, exists,
         connected);
  zookeeper_close(zh);
  return !(created == ZOK && responded && notified && exists == ZOK && connected == 1);
}
