"""Provides the programs of the local cluster: prebuilt ones from conda-forge, and a pause container."""

import shutil
from pathlib import Path

from e2e.framework.cache import built_once, progress
from e2e.framework.shell import MissingTool, require, run
from harness.c_programs import C_FLAGS

PAUSE_SOURCE = Path(__file__).resolve().parent / "pause.c"
CONDA_PACKAGES = (
    "kubernetes-server=1.34.3",
    "kubernetes-node=1.34.3",
    "kubernetes-client=1.34.3",
    "kubernetes-helm=3.19.0",
    "etcd=3.4.16",
    "coredns=1.8.4",
    "rclone",
)
INSTALL_TIMEOUT_S = 900


class ClientPrograms:
    """The `kubectl` and `helm` of a provider on this machine, which are installed on first use."""

    @property
    def kubectl(self) -> list[str]:
        return [str(binary("kubectl"))]

    @property
    def helm(self) -> list[str]:
        return [str(binary("helm"))]


def check() -> None:
    """Raise MissingTool unless micromamba and a C compiler are installed."""
    if shutil.which("micromamba") is None:
        raise MissingTool(
            "micromamba not found: the local provider uses it to install Kubernetes. "
            "See https://mamba.readthedocs.io, or install Docker and kind instead"
        )
    require(["cc"], ["gcc", "libc6-dev"])


def binary(name: str) -> Path:
    """Return the path of a program from CONDA_PACKAGES, installing them on first use."""

    def install(target: Path) -> None:
        check()
        progress("installing Kubernetes, etcd, CoreDNS, Helm and rclone from conda-forge")
        run(
            *["micromamba", "create", "--yes", "--quiet", "--prefix", target],
            *["--override-channels", "--channel", "conda-forge", *CONDA_PACKAGES],
            timeout_s=INSTALL_TIMEOUT_S,
        )

    return (
        built_once("binaries", "conda", " ".join(CONDA_PACKAGES).encode(), install) / "bin" / name
    )


def pause() -> Path:
    """Return the path of the pause program, linked statically so that it runs in an empty image."""

    def build(target: Path) -> None:
        run("cc", *C_FLAGS, "-static", "-Os", "-o", target, PAUSE_SOURCE)

    return built_once("binaries", "pause", PAUSE_SOURCE.read_bytes(), build)
