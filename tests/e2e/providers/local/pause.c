// The pause container, which keeps a pod's namespaces open until it is terminated.
#include <signal.h>
#include <unistd.h>

// PID 1 ignores signals that have no handler.
static void stop(int number) {
  (void)number;
  _exit(0);
}

int main(void) {
  signal(SIGTERM, stop);
  signal(SIGINT, stop);
  for (;;) pause();
}
