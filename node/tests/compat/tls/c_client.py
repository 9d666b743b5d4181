"""Builds a program with ZooKeeper's C client and OpenSSL.

Debian's library is built without TLS, so its source is compiled once more, into the user's cache.
"""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from harness.cluster import ProcessError
from harness.cluster.process import cache_directory

PROGRAM = Path(__file__).with_name("client.c")
BUILD_DEADLINE_S = 600.0
NEEDED = ("apt-get", "dpkg", "dpkg-source", "gcc")

# What the source's configure would find on any Linux. OpenSSL 3 has no FIPS_mode any more.
CONFIG = """
#define PACKAGE_STRING "ZooKeeper's C client with TLS"
#define FIPS_mode() 0
""" + "".join(
    f"#define HAVE_{name} 1\n"
    for name in (
        "ARPA_INET_H",
        "CLOCK_GETTIME",
        "NETDB_H",
        "NETINET_IN_H",
        "NETINET_TCP_H",
        "OPENSSL_H",
        "POLL",
        "STRING_H",
        "SYS_SOCKET_H",
        "SYS_TIME_H",
        "UNISTD_H",
    )
)


def why_not() -> str:
    """What is missing to build it; '' for nothing."""
    if missing := [name for name in NEEDED if not shutil.which(name)]:
        return f"no {missing[0]}: the C client is built from Debian's source package"
    if not Path("/usr/include/openssl/ssl.h").exists():
        return "OpenSSL's headers are missing; `apt-get install libssl-dev` brings them"
    return ""


def build(into: Path) -> Path:
    """The program, for this run. Raises ProcessError."""
    source = _source()
    client = next(source.glob("*/zookeeper-client/zookeeper-client-c"))
    library = next(source.rglob("libzookeeper_mt.a"))  # has the records that Java would generate
    program = into / "client"
    names = ("zookeeper", "recordio", "zk_log", "zk_hashtable", "mt_adaptor", "addrvec")
    _run(
        into,
        *("gcc", "-w", "-O1", "-DTHREADED", "-D_GNU_SOURCE", "-o", program),
        *("-include", source / "config.h", "-include", "poll.h", "-include", "netinet/tcp.h"),
        *(f"-I{folder}" for folder in (source, source / "usr/include/zookeeper")),
        *(f"-I{client / folder}" for folder in ("include", "src")),
        *(PROGRAM, *(client / "src" / f"{name}.c" for name in names)),
        *sorted((client / "src/hashtable").glob("hashtable*.c")),
        *(library, "-lssl", "-lcrypto", "-lpthread", "-lm"),
    )
    return program


def _source() -> Path:
    """Debian's source of ZooKeeper and its library, unpacked; fetched on the first call."""
    folder = cache_directory() / "zookeeper-c-client"
    if not folder.exists():
        folder.parent.mkdir(parents=True, exist_ok=True)
        unfinished = Path(tempfile.mkdtemp(dir=folder.parent))
        _fetch(unfinished)
        (unfinished / "config.h").write_text(CONFIG)
        unfinished.rename(folder)
    return folder


def _fetch(into: Path) -> None:
    lists = into / "lists"
    (lists / "partial").mkdir(parents=True)
    found = subprocess.run(
        ["apt-get", "indextargets", "--format", "$(SITE) $(RELEASE)", "Created-By: Packages"],
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    site, release = next(line.split() for line in found.splitlines() if "-" not in line.split()[1])
    sources = into / "sources.list"
    sources.write_text(f"deb-src {site} {release} main\n")
    only_ours = (
        *("-q", "-o", f"Dir::Etc::sourcelist={sources}", "-o", "Dir::Etc::sourceparts=/dev/null"),
        *("-o", f"Dir::State::lists={lists}"),
    )
    _run(into, "apt-get", *only_ours, "update")
    _run(into, "apt-get", *only_ours, "source", "zookeeper")
    _run(into, "apt-get", "download", "libzookeeper-mt-dev")
    _run(into, "dpkg", "-x", next(into.glob("*.deb")), into)


def _run(folder: Path, *command: object) -> None:
    done = subprocess.run(
        [str(word) for word in command],
        cwd=folder,
        env={**os.environ, "LC_ALL": "C"},
        capture_output=True,
        text=True,
        timeout=BUILD_DEADLINE_S,
        check=False,
    )
    if done.returncode != 0:
        raise ProcessError(
            f"the C client cannot be built: {command[0]}:\n{done.stdout}{done.stderr}"
        )
