/* A program for ZooKeeper's C client that holds an ephemeral znode and a watch. Usage: holder HOST:PORT,...

For each line on standard input, it prints its session, the owner of its znode and the number of watch events. */

#include <stdio.h>
#include <unistd.h>
#include <zookeeper.h>

enum { ATTEMPTS = 6000, SESSION_TIMEOUT_MS = 40000 };

static volatile int events;

static void on_event(zhandle_t *, int type, int, const char *, void *) {
  events += type != ZOO_SESSION_EVENT;
}

/* Returns the owner of the znode once the client is connected, or 0. */
static long long owner(zhandle_t *zh) {
  struct Stat stat = {0};
  for (int i = 0; i < ATTEMPTS; i++, usleep(10000)) {
    int code = zoo_exists(zh, "/c-holder", 0, &stat);
    if (code != ZCONNECTIONLOSS && code != ZOPERATIONTIMEOUT) break;
  }
  return stat.ephemeralOwner;
}

int main(int, char **arguments) {
  zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
  zhandle_t *zh = zookeeper_init(arguments[1], on_event, SESSION_TIMEOUT_MS, nullptr, nullptr, 0);
  struct Stat stat;
  if (zh == nullptr || owner(zh) != 0) return 1;
  if (zoo_create(zh, "/c-holder", "", 0, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, nullptr, 0) != ZOK) return 1;
  if (zoo_exists(zh, "/watched", 1, &stat) != ZOK) return 1;
  for (char line[16]; fgets(line, sizeof line, stdin); fflush(stdout)) {
    long long found = owner(zh);
    printf("%lld %lld %d\n", (long long)zoo_client_id(zh)->client_id, found, events);
  }
  return 0;
}
