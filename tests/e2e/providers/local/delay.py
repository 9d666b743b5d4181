"""A delay between the local sites, for kernels without `tc netem`.

Policy routing sends the packets of the chosen ports into a TUN device. A thread holds each packet, and then writes
it back to the device, from which it is routed normally.
"""

import fcntl
import os
import select
import struct
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import permutations, product
from pathlib import Path

from e2e.framework.shell import run, succeeds
from e2e.providers.local.layout import SITES

DEVICE = "raftkeeper-wan"
TABLE = "245"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


@contextmanager
def delayed(ports: Sequence[int], round_trip_ms: int) -> Iterator[list[int]]:
    """Delay TCP traffic on `ports` between pods at different sites.

    Yields a list whose only item counts the delayed packets.
    """
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    stop, count = threading.Event(), [0]
    thread = threading.Thread(target=_relay, args=(device, round_trip_ms / 2000, stop, count))
    thread.start()
    try:
        Path(f"/proc/sys/net/ipv4/conf/{DEVICE}/rp_filter").write_text("0")
        run("ip", "link", "set", DEVICE, "up")
        run("ip", "route", "replace", "default", "dev", DEVICE, "table", TABLE)
        run("ip", "rule", "add", "priority", "2450", "iif", DEVICE, "lookup", "main")
        nodes = [node for site in SITES for node in site.nodes]
        for (one, other), port, end in product(permutations(nodes, 2), ports, ("sport", "dport")):
            run(
                *["ip", "rule", "add", "priority", "2451", "from", one.pod_network],
                *["to", other.pod_network, "ipproto", "tcp", end, port, "lookup", TABLE],
            )
        yield count
    finally:
        for priority in ("2451", "2450"):
            while succeeds("ip", "rule", "del", "priority", priority):
                pass
        stop.set()
        thread.join()
        os.close(device)


def _relay(device: int, delay_s: float, stop: threading.Event, count: list[int]) -> None:
    held: deque[tuple[float, bytes]] = deque()
    while not stop.is_set():
        wait_s = max(0.0, held[0][0] - time.monotonic()) if held else 0.2
        if select.select([device], [], [], wait_s)[0]:
            held.append((time.monotonic() + delay_s, os.read(device, 65536)))
            count[0] += 1
        while held and held[0][0] <= time.monotonic():
            os.write(device, held.popleft()[1])
