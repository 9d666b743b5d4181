"""The program in the workload pod: several writers and an HTTP server that controls them.

`GET /report` returns the counters. `POST /finish?at=host:port,…` stops the writers and verifies their acknowledged
writes on each of the given members. After that, the report has `finished` set and lists any violations.
"""

import argparse
import asyncio
import json
import ssl
import time
from functools import partial
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from raftkeeper.protocol.wire import OK

from .client import Client, Unknown
from .writer import ROOT_PATH, Writer

VERIFY_TIMEOUT_S = 120.0
MISSING_SHOWN_MAX = 20


class Load:
    """All writers in the workload pod, and the final verification of their writes."""

    def __init__(self, options: argparse.Namespace) -> None:
        pause = options.clients / options.rate
        context = context_of(options.tls) if options.tls else None
        # The verification connects to IP addresses, so it expects the first host's name.
        self._tls = (context, options.host.partition(",")[0]) if context else None
        self._client = partial(Client, sasl=options.sasl, patient=options.patient)
        tls = (context, None) if context else None
        self.writers = [
            Writer(self._client(options.host, options.port, tls), f"{options.name}-{n}", pause)
            for n in range(options.clients)
        ]
        self._tasks: list[asyncio.Task[None]] = []
        self._finishing: asyncio.Task[None] | None = None
        self._findings: dict[str, object] = {}
        self._started = time.monotonic()

    def start(self) -> None:
        self._tasks = [asyncio.create_task(writer.run()) for writer in self.writers]

    def report(self) -> dict[str, object]:
        """Return the counters summed over all writers.

        The report also includes the longest time that any writer waited for an acknowledgement.
        """
        records = [writer.record for writer in self.writers]
        died = [task.exception() for task in self._tasks if task.done() and not task.cancelled()]
        errors = [text for record in records for text in record.errors]
        return {
            "seconds": round(time.monotonic() - self._started, 1),
            "acknowledged": sum(len(record.acknowledged) for record in records),
            "writing": sum(bool(record.acknowledged) for record in records),
            "clients": len(records),
            "unknown": sum(record.unknown for record in records),
            "applied": sum(record.applied for record in records),
            # A client's first connection does not count as a reconnect.
            "reconnects": sum(max(0, record.reconnects - 1) for record in records),
            "refused": sum(record.refused for record in records),
            "expired": sum(record.expired for record in records),
            "error_count": sum(record.error_count for record in records),
            "errors": errors + [f"a writer crashed: {error!r}" for error in died if error],
            "gap_max_ms": max(record.gap_max_ms for record in records),
            "long_gaps": sorted(gap for record in records for gap in record.long_gaps),
            "finished": bool(self._findings),
            **self._findings,
        }

    def finish(self, addresses: list[str]) -> None:
        """Stop the writers and start the verification. A repeated call verifies again."""
        if self._finishing is None or self._finishing.done():
            self._findings = {}
            self._finishing = asyncio.create_task(self._finish(addresses))

    async def _finish(self, addresses: list[str]) -> None:
        for writer in self.writers:
            writer.stopping = True
        await asyncio.wait(self._tasks, timeout=VERIFY_TIMEOUT_S)
        late = sum(not task.done() for task in self._tasks)
        missing: list[str] = []
        if late:
            missing.append(f"{late} writers did not stop: the service is not responding")
        for number, address in enumerate(addresses):
            # On the first member, verify each znode's data and the order of the writes. On the other members,
            # verify only the znode names.
            missing += await self._verify(address, full=number == 0)
        self._findings = {
            "verified_at": addresses,
            "missing_count": len(missing),
            "missing": missing[:MISSING_SHOWN_MAX],
        }

    async def _verify(self, address: str, *, full: bool) -> list[str]:
        deadline = time.monotonic() + VERIFY_TIMEOUT_S
        host, _, port = address.rpartition(":")
        while True:
            client = self._client(host, int(port), self._tls)
            try:
                await client.connect()
                await client.sync(ROOT_PATH)
                found = [text for w in self.writers for text in await check(client, w, full=full)]
                return [f"{address}: {text}" for text in found]
            except (OSError, Unknown) as error:
                if time.monotonic() > deadline:
                    return [f"{address}: unreachable: {error}"]
                await asyncio.sleep(0.5)
            finally:
                await client.close()


async def check(client: Client, writer: Writer, *, full: bool) -> list[str]:
    """Compare a member's znodes with one writer's acknowledged writes, and return the mismatches.

    If `full` is set, also check the znodes' data and zxid order.
    """
    code, names = await client.children(writer.directory)
    if code != OK:
        return [f"{writer.directory}: {code}"]
    acknowledged = writer.record.acknowledged
    found = [f"lost: {writer.directory}/{name}" for name in sorted(acknowledged - names)]
    # When a create gets no response, the writer checks whether it was applied and, if so, adds it to
    # `acknowledged`. Every znode that exists must therefore be in that set.
    found += [f"unexpected: {writer.directory}/{name}" for name in sorted(names - acknowledged)]
    last_zxid = 0
    for name in sorted(acknowledged & names) if full else ():
        code, data, zxid = await client.get_data(f"{writer.directory}/{name}")
        if code != OK or data != name.encode():
            found.append(f"wrong data: {writer.directory}/{name}: {code} {data[:40]!r}")
        if zxid <= last_zxid:
            found.append(f"out of order: {writer.directory}/{name} has zxid {zxid:#x}")
        last_zxid = zxid
    code, data, _ = await client.get_data(writer.register)
    value = int(data or b"-1") if code == OK else -1
    if not writer.record.last_set <= value <= writer.record.last_set_sent:
        record = writer.record
        found.append(
            f"register {value}, acknowledged {record.last_set}, sent {record.last_set_sent}"
        )
    return found


def context_of(directory: Path) -> ssl.SSLContext:
    """Return a TLS context from a mounted kubernetes.io/tls Secret, or from a directory with only ca.crt."""
    context = ssl.create_default_context(cafile=directory / "ca.crt")
    if (directory / "tls.crt").exists():
        context.load_cert_chain(directory / "tls.crt", directory / "tls.key")
    return context


async def serve(load: Load, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Handle one HTTP request."""
    try:
        method, target, _ = (await reader.readline()).decode().split(" ", 2)
        while (await reader.readline()).strip():
            pass
        parts = urlsplit(target)
        status, result = "200 OK", load.report()
        if method == "POST" and parts.path == "/finish":
            addresses = parse_qs(parts.query).get("at", [""])[0].split(",")
            load.finish([address for address in addresses if address])
        elif parts.path != "/report":
            status, result = "404 Not Found", {"error": parts.path}
        body = json.dumps(result).encode()
        head = f"HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}"
        writer.write(head.encode() + b"\r\nConnection: close\r\n\r\n" + body)
        await writer.drain()
    except ValueError, OSError:
        pass  # ignore TCP probes, which send no request
    finally:
        writer.close()


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--host", required=True)
    parser.add_argument("--port", type=int, default=2181)
    parser.add_argument("--tls", type=Path, help="directory containing ca.crt, tls.crt and tls.key")
    parser.add_argument("--sasl", default="", metavar="USER:PASSWORD")
    parser.add_argument("--patient", action="store_true", help="use the Java client's timeouts")
    parser.add_argument("--name", default="client", help="prefix of each writer's parent znode")
    parser.add_argument("--clients", type=int, default=4)
    parser.add_argument("--rate", type=float, default=80.0, help="total writes per second")
    parser.add_argument("--listen", type=int, default=8000)
    options = parser.parse_args()
    load = Load(options)
    load.start()
    server = await asyncio.start_server(lambda r, w: serve(load, r, w), "0.0.0.0", options.listen)
    async with server:
        await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main())
