"""Differential tests: random zoo.cfg and JAAS files give the same values as in Java, or both reject them."""

import subprocess
from base64 import b64decode
from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random

import pytest

from harness.cluster.zookeeper import java
from raftkeeper.migration.config.jaas import expand_properties, read_jaas
from raftkeeper.migration.config.java_properties import read_properties
from raftkeeper.server.settings.sources import ConfigError

pytestmark = pytest.mark.compat

READER = Path(__file__).with_name("java") / "files/Read.java"
FILES = 1000
SEED = 1

PIECES = [
    *(bytes([byte]) for byte in b"ab1-.=:;#!'\"\\/*{}$ \t\f\r\n\x01\x85\xa0\xe9"),
    *(rb"\t", rb"\101", rb"\477", rb"\u00e9", b"//", b"/*", b"*/", b"${known}", b"${/}", b"${{a}}"),
    *("é".encode(), "\N{NO-BREAK SPACE}".encode(), b"\r\n", b"a\\\n"),
]


def noise(random: Random, longest: int) -> bytes:
    return b"".join(random.choices(PIECES, k=random.randint(0, longest)))


def compare(files: Sequence[Path], read: Callable[[Path], dict[str, str]]) -> None:
    command = [java(), "-Dknown=value", str(READER), *map(str, files)]
    lines = subprocess.check_output(command, text=True).splitlines()
    assert lines.count("!") < len(files) * 0.8
    for file, line in zip(files, lines, strict=True):
        expected = None
        if line != "!":
            pairs = (pair.split(":") for pair in line.split())
            expected = {b64decode(key).decode(): b64decode(one).decode() for key, one in pairs}
        try:
            actual = read(file)
        except ConfigError, KeyError:
            actual = None
        assert actual == expected, file.read_bytes()


def test_zoo_cfg_is_read_as_java_reads_it(tmp_path: Path) -> None:
    random, files = Random(SEED), [tmp_path / f"{n}.cfg" for n in range(FILES)]
    for file in files:
        file.write_bytes(b"%bkey%b=%b\nlast=1\n" % tuple(noise(random, n) for n in (2, 2, 6)))
    compare(files, read_properties)


def test_jaas_file_is_read_as_java_reads_it(tmp_path: Path) -> None:
    def read(file: Path) -> dict[str, str]:
        options = {k: v for module in read_jaas(file)["Server"] for k, v in module.options.items()}
        return {name: expand_properties(one, {"known": "value"}) for name, one in options.items()}

    random, files = Random(SEED), [tmp_path / f"{n}.jaas" for n in range(FILES)]
    for file in files:
        parts = tuple(noise(random, n) for n in (1, 5, 1))
        file.write_bytes(b'Server { a.Module Required %b\nuser_a="%b"\nuser_b=c%b\n; };' % parts)
    compare(files, read)
