"""Builds minimal Debian root file systems, used as base images when no registry is reachable."""

from collections.abc import Sequence
from pathlib import Path

from e2e.framework.cache import REPOSITORY, built_once, progress
from e2e.framework.shell import require, run

RELEASE = "bookworm"
# Use a long timeout, because downloading and installing a hundred packages takes two minutes on a slow disk.
MAKE_TIMEOUT_S = 900
PACK_TIMEOUT_S = 300
# Exclude kernel file systems, apt caches and documentation.
EXCLUDED = (
    *("./proc/*", "./sys/*", "./dev/*", "./var/cache/apt/*", "./var/lib/apt/lists/*"),
    *("./usr/share/doc/*", "./usr/share/locale/*", "./usr/share/man/*"),
)


def root(name: str, packages: Sequence[str], release: str = RELEASE) -> Path:
    """Return a cached tar archive of Debian with these packages. Building it requires root."""
    inputs = " ".join([release, *packages, *EXCLUDED]).encode()

    def make(target: Path) -> None:
        progress(f"building a Debian root file system with {', '.join(packages)}")
        require(["debootstrap", "tar"], ["debootstrap"])
        directory = target.with_suffix(".root")
        run("rm", "-rf", "--one-file-system", directory)
        args = ["debootstrap", "--variant=minbase", f"--include={','.join(packages)}", release]
        run(*args, directory, timeout_s=MAKE_TIMEOUT_S)
        _pack(directory, target)

    return built_once("debian", f"{name}.tar", inputs, make)


def extend(packed: Path, packages: Sequence[str]) -> Path:
    """Return a cached copy of an archive from `root` with more packages, which is faster than making another."""

    def make(target: Path) -> None:
        progress(f"adding {', '.join(packages)} to a Debian root file system")
        directory = target.with_suffix(".root")
        run("rm", "-rf", "--one-file-system", directory)
        directory.mkdir()
        run("tar", "-x", "-f", packed, "-C", directory, timeout_s=PACK_TIMEOUT_S)
        run("mknod", "--mode=666", directory / "dev/null", "c", 1, 3)
        # The archive may be older than this machine's network settings.
        run("cp", "--remove-destination", "/etc/resolv.conf", directory / "etc")
        script = (REPOSITORY / "tools/apt-install").read_text()
        run("chroot", directory, "sh", "-c", script, "sh", *packages, timeout_s=MAKE_TIMEOUT_S)
        _pack(directory, target)

    return built_once("debian", "extended.tar", " ".join([packed.name, *packages]).encode(), make)


def _pack(directory: Path, target: Path) -> None:
    excluded = [word for pattern in EXCLUDED for word in ("--exclude", pattern)]
    run("tar", "-c", "-f", target, *excluded, "-C", directory, ".", timeout_s=PACK_TIMEOUT_S)
    run("rm", "-rf", "--one-file-system", directory)
