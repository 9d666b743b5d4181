"""Writes under a contended lock until it is killed.

Arguments: connection string, name, session timeout in seconds, and KazooClient's options as JSON.

The holder also creates a file exclusively, so a second holder exits with an error.
"""

import itertools
import json
import sys
import time
from contextlib import suppress
from pathlib import Path

from kazoo.exceptions import NodeExistsError

from harness.kazoo_client import kazoo_client

FOREVER = {"max_tries": -1, "max_delay": 0.2}


def main(hosts: str, writer: str, timeout_s: str, options: str) -> None:
    with kazoo_client(
        hosts,
        timeout=float(timeout_s),
        connection_retry=FOREVER,
        command_retry=FOREVER,
        **json.loads(options),
    ) as client:
        lock, held = client.Lock("/kazoo-lock"), Path("../kazoo-lock")
        for turn in itertools.count():
            while not client.retry(lock.acquire):
                pass
            held.touch(exist_ok=False)
            for step in range(5):
                name = f"{writer}-{turn}-{step}"
                with suppress(NodeExistsError):  # an earlier attempt succeeded
                    client.retry(client.create, f"/writes/{name}")
                # The public `client_id` is None as soon as the connection is lost.
                print(f"acknowledged {name} {client._session_id}\n", end="", flush=True)
                time.sleep(0.05)
            held.unlink()
            client.retry(lock.release)


if __name__ == "__main__":
    main(*sys.argv[1:])
