"""Runs an embedded ClickHouse: `python engine_process.py DIRECTORY CONFIGURATION PORT`.

Each input line is a query as a JSON string, and each output line is [true, result] or [false,
error]. A line can also be [queries, number of clients], whose result is the time that they took. The script runs in
the environment from requirements.txt and imports nothing from this project.

chDB supports replicated tables, but they stay read-only because chDB has no interserver address to register for a
replica. This script patches chDB in memory to report 127.0.0.1:PORT as that address. Nothing listens there, which
is fine for a table with one replica. With several, each fetch of a part fails, as if the other replica were down.
"""

import ctypes
import json
import os
import struct
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from typing import Any

# Offset and first bytes of Context::getInterserverIOAddress in chdb-core 26.11.1 for x86-64.
OFFSET = 0x156D8E80
PROLOGUE = bytes.fromhex("4156534883ec48")

SERVER_PATCHES = {0x1239C9C6: "02", 0x1239CA03: "02", 0x15840D00: "b001c3", 0xEFEC6C0: "e97bf1ffff"}
"""Code, by offset, with which this build accepts Replicated databases and has system.zookeeper, as a server does.

The last patch lets a database replica create its tables in the I/O thread pool, because chDB does not start their own.
"""

CREDENTIALS_OFFSET = 0x156D8E00
"""The offset of Context::getInterserverCredentials, which returns a null pointer that crashes a fetch."""
EMPTY_CREDENTIALS = ctypes.create_string_buffer(256)
"""A zeroed object, which has an empty user and password."""

PAGE_BYTES = 4096
READ_WRITE_EXECUTE = 7


def patch_server_checks() -> None:
    """Apply `SERVER_PATCHES`. Call it after `patch_interserver_address`, which checks the build."""
    for offset, code in SERVER_PATCHES.items():
        _write_code(_library_address() + offset, bytes.fromhex(code))
    credentials = b"\x48\xb8" + struct.pack("<Q", ctypes.addressof(EMPTY_CREDENTIALS))  # mov rax
    credentials += b"\x31\xd2\xc3"  # xor edx, edx (a shared_ptr without an owner); ret
    _write_code(_library_address() + CREDENTIALS_OFFSET, credentials)


def patch_interserver_address(port: int) -> None:
    """Patch Context::getInterserverIOAddress to return ("127.0.0.1", port)."""
    at = _library_address() + OFFSET
    if ctypes.string_at(at, len(PROLOGUE)) != PROLOGUE:
        raise SystemExit("unexpected chdb-core build: update OFFSET and PROLOGUE for this version")
    # Build the return value: a libc++ short string (23 bytes of text and a length byte), followed by the port.
    text = b"127.0.0.1".ljust(23, b"\0") + bytes([len("127.0.0.1")])
    code = b""
    for offset in range(0, len(text), 8):
        code += b"\x48\xb8" + text[offset : offset + 8]  # mov rax, the next 8 bytes
        code += b"\x48\x89\x47" + bytes([offset])  # mov [rdi + offset], rax
    code += b"\x66\xc7\x47\x18" + struct.pack("<H", port)  # mov word [rdi + 24], port
    code += b"\x48\x89\xf8\xc3"  # mov rax, rdi; ret
    _write_code(at, code)


def _library_address() -> int:
    maps = Path("/proc/self/maps").read_text().splitlines()
    return min(int(line.split("-")[0], 16) for line in maps if "_chdb.abi3.so" in line)


def _write_code(at: int, code: bytes) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    page = at - at % PAGE_BYTES
    if libc.mprotect(ctypes.c_void_p(page), ctypes.c_size_t(2 * PAGE_BYTES), READ_WRITE_EXECUTE):
        raise OSError(ctypes.get_errno(), "mprotect")
    ctypes.memmove(at, code, len(code))


def run_all(connection: Callable[[int], Any], queries: list[str], clients: int) -> float:
    """Run the queries on the first `clients` connections, and return the seconds that they took."""
    connections = [connection(number) for number in range(clients)]
    remaining = iter(queries)

    def work(own: Any) -> None:
        for query in remaining:
            own.query(query, "TSV")

    started_s = time.perf_counter()
    with ThreadPoolExecutor(clients) as pool:
        list(pool.map(work, connections))
    return time.perf_counter() - started_s


def main(directory: str, configuration: str, port: str) -> None:
    from chdb import session  # The library must be loaded before it is patched.

    patch_interserver_address(int(port))
    if os.environ.get("CHDB_AS_SERVER"):
        patch_server_checks()

    @cache
    def connection(_number: int) -> Any:
        return session.Session(f"{directory}?config-file={configuration}")

    engine = connection(0)
    for line in sys.stdin:
        request = json.loads(line)
        try:
            if isinstance(request, str):
                result = [True, str(engine.query(request, "TSV"))]
            else:
                result = [True, run_all(connection, *request)]
        except Exception as error:  # Report every error to the parent process.
            result = [False, str(error)]
        print(json.dumps(result), flush=True)
    # Skip the normal interpreter shutdown, because it crashes chDB's threads.
    os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
