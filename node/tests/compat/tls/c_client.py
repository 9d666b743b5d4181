"""Build a test program with ZooKeeper's C client and OpenSSL.

Debian's library is built without TLS, so the client is recompiled from Debian's source package,
which is cached in the user's cache directory.
"""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from harness.c_programs import C_FLAGS
from harness.cluster import ProcessError
from harness.cluster.process import cache_directory

PROGRAM = Path(__file__).with_name("client.c")
LIBRARY_PACKAGE = "libzookeeper-mt-dev"
BUILD_DEADLINE_S = 600.0
REQUIRED_TOOLS = ("apt-get", "dpkg", "dpkg-source", "gcc")

# The macros that `configure` would define on Linux, plus a stub for FIPS_mode(), which OpenSSL 3 removed.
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


def missing_requirement() -> str:
    """Return a message that names a missing build requirement, or an empty string if all are installed."""
    if missing := [name for name in REQUIRED_TOOLS if not shutil.which(name)]:
        return f"{missing[0]} is not installed; it is needed to build the C client from Debian's source package"
    if not Path("/usr/include/openssl/ssl.h").exists():
        return "OpenSSL headers are missing; run `apt-get install libssl-dev`"
    return ""


def build(into: Path, main: Path = PROGRAM) -> Path:
    """Build the program in the file `main`, and return its path.

    Raises:
        ProcessError: A download or the compilation failed.
    """
    source = _source()
    client = next(source.glob("*/zookeeper-client/zookeeper-client-c"))
    library = next(source.rglob("libzookeeper_mt.a"))  # linked for its Jute serialization code
    program = into / "client"
    names = ("zookeeper", "recordio", "zk_log", "zk_hashtable", "mt_adaptor", "addrvec")
    options = (
        *("-O1", "-DTHREADED", "-D_GNU_SOURCE"),
        *("-include", source / "config.h", "-include", "poll.h", "-include", "netinet/tcp.h"),
        *(f"-I{directory}" for directory in (source, source / "usr/include/zookeeper")),
        *(f"-I{client / directory}" for directory in ("include", "src")),
    )
    _run(into, "gcc", *C_FLAGS, "-Werror", *options, "-c", "-o", "main.o", main)
    _run(
        into,
        # ZooKeeper's sources predate C23, and their warnings are not ours to fix.
        *("gcc", "-std=gnu17", "-w", *options, "-o", program),
        *("main.o", *(client / "src" / f"{name}.c" for name in names)),
        *sorted((client / "src/hashtable").glob("hashtable*.c")),
        *(library, "-lssl", "-lcrypto", "-lpthread", "-lm"),
    )
    return program


def _source() -> Path:
    """Return the unpacked Debian source and library of ZooKeeper, downloading them on first use."""
    directory = cache_directory() / "zookeeper-c-client"
    if not directory.exists():
        directory.parent.mkdir(parents=True, exist_ok=True)
        staging = Path(tempfile.mkdtemp(dir=directory.parent))
        _fetch(staging)
        (staging / "config.h").write_text(CONFIG)
        staging.rename(directory)
    return directory


def _fetch(into: Path) -> None:
    lists = into / "lists"
    (lists / "partial").mkdir(parents=True)
    # The source is in the same repository and component as the library: main on Debian, and universe on Ubuntu.
    found = subprocess.run(
        ["apt-cache", "madison", LIBRARY_PACKAGE],
        capture_output=True,
        text=True,
        check=True,
    ).stdout
    origin = re.search(r"(\S+) (\S+)/(\S+) \S+ Packages", found)
    if origin is None:
        raise ProcessError(f"no repository has {LIBRARY_PACKAGE}; run `apt-get update`")
    site, release, component = origin.groups()
    sources = into / "sources.list"
    sources.write_text(f"deb-src {site} {release} {component}\n")
    apt_options = (
        *("-q", "-o", f"Dir::Etc::sourcelist={sources}", "-o", "Dir::Etc::sourceparts=/dev/null"),
        *("-o", f"Dir::State::lists={lists}"),
    )
    _run(into, "apt-get", *apt_options, "update")
    _run(into, "apt-get", *apt_options, "source", "zookeeper")
    _run(into, "apt-get", "download", LIBRARY_PACKAGE)
    _run(into, "dpkg", "-x", next(into.glob("*.deb")), into)


def _run(directory: Path, *command: object) -> None:
    done = subprocess.run(
        [str(argument) for argument in command],
        cwd=directory,
        env={**os.environ, "LC_ALL": "C"},
        capture_output=True,
        text=True,
        timeout=BUILD_DEADLINE_S,
        check=False,
    )
    if done.returncode != 0:
        raise ProcessError(
            f"cannot build the C client: {command[0]} failed:\n{done.stdout}{done.stderr}"
        )
