"""Builds the node and operator images as archives that a cluster can load.

If no registry is reachable, they are built on a stand-in for the base image.
"""

import hashlib
import os
from pathlib import Path

from e2e.framework import archive, base_image, dockerfile
from e2e.framework.cache import REPOSITORY, home, progress
from e2e.framework.docker import Engine, engine
from e2e.framework.provider import Provider, choose_name
from e2e.framework.shell import run
from harness import previous_release

REGISTRY = os.environ.get("RAFTKEEPER_E2E_REGISTRY", "").rstrip("/")
"""The registry that holds the images, or '' if they are built locally and loaded onto the nodes."""
LOCAL_REGISTRY = "localhost"
NODE_IMAGE = f"{REGISTRY or LOCAL_REGISTRY}/raftkeeper:dev"
NEXT_NODE_IMAGE = f"{REGISTRY or LOCAL_REGISTRY}/raftkeeper:next"
OPERATOR_IMAGE = f"{REGISTRY or LOCAL_REGISTRY}/raftkeeper-operator:dev"
TARGETS = {"node": NODE_IMAGE, "operator": OPERATOR_IMAGE}
PREVIOUS_NODE_IMAGE = f"{LOCAL_REGISTRY}/raftkeeper:previous"
PREVIOUS_OPERATOR_IMAGE = f"{LOCAL_REGISTRY}/raftkeeper-operator:previous"

WHEELS_TIMEOUT_S = 1200


def provide(provider: Provider) -> None:
    """Build and load the node and operator images, unless a registry provides them."""
    if not REGISTRY:
        for made in build():
            provider.load_image(made)


def provide_next(provider: Provider) -> None:
    """Build and load the image that the upgrade tests use, unless a registry provides it."""
    if not REGISTRY:
        node, _ = build()
        provider.load_image(next_version(node))


def provide_previous(provider: Provider) -> None:
    """Build and load the node and operator images of the previous release."""
    sources = previous_release.checkout()
    for target, name in {"node": PREVIOUS_NODE_IMAGE, "operator": PREVIOUS_OPERATOR_IMAGE}.items():
        path = home() / "images" / f"previous-{target}-{sources.name}.tar"
        if not path.exists():
            with engine() as docker:
                _build_one(docker, target, name, path, sources)
        provider.load_image(path)


def build() -> list[Path]:
    """Return the archives of both images, rebuilding them if their inputs have changed."""
    make_wheels()
    key = _key()
    archives = {target: home() / "images" / f"{target}-{key}.tar" for target in TARGETS}
    if all(path.exists() for path in archives.values()):
        return list(archives.values())
    with engine() as docker:
        for target, path in archives.items():
            _build_one(docker, target, TARGETS[target], path, REPOSITORY)
    _delete_stale_archives(set(archives.values()))
    return list(archives.values())


def next_version(node_archive: Path) -> Path:
    """Return a copy of the node's image named NEXT_NODE_IMAGE."""
    target = node_archive.with_name(node_archive.name.replace("node-", "next-"))
    if not target.exists():
        unfinished = target.with_suffix(".unfinished")
        archive.renamed(node_archive, unfinished, NEXT_NODE_IMAGE)
        unfinished.rename(target)
    return target


def make_wheels() -> None:
    run("make", "wheels", cwd=REPOSITORY, timeout_s=WHEELS_TIMEOUT_S)


def build_target(docker: Engine, target: str, name: str, sources: Path = REPOSITORY) -> None:
    """Build a Dockerfile target from the wheels in a checkout, such as those of `make_wheels`."""
    base = _choose_base(docker, sources)
    bases = {"BASE": base} if base else base_image.provide(docker, target, sources)
    progress(f"building the image {name}")
    args = ["--target", target, "--tag", name]
    args += [f"--build-arg={key}={value}" for key, value in {**bases, "WHEELS": "prebuilt"}.items()]
    if base is None:
        # The stand-ins have the packages of this target, and lack those of the other stages.
        args += ["--network", "none", "--file", "-"]
        docker.call("build", *args, sources, stdin=dockerfile.reduce_to(target, sources))
    else:
        docker.call("build", *args, sources)


def _build_one(docker: Engine, target: str, name: str, path: Path, sources: Path) -> None:
    build_target(docker, target, name, sources)
    path.parent.mkdir(parents=True, exist_ok=True)
    unfinished = path.with_suffix(".unfinished")
    docker.call("save", "--output", unfinished, name)
    unfinished.rename(path)


def _choose_base(docker: Engine, sources: Path) -> str | None:
    """Return the name of the base image, or None if the build needs a stand-in.

    RAFTKEEPER_E2E_BASE overrides the choice, except for the previous release, which may need another Python.
    """
    named = os.environ.get("RAFTKEEPER_E2E_BASE")
    if named and sources == REPOSITORY:
        return named
    default = dockerfile.read_base(sources)
    known = docker.call("images", "--format", "{{.Repository}}:{{.Tag}}").split()
    # Building on the default base image requires downloading packages. A temporary Docker engine has no network
    # access, so it always uses a stand-in.
    if not docker.is_temporary and (default in known or choose_name() != "local"):
        return default
    return None


def _key() -> str:
    """Return a digest of the image inputs: the Dockerfile, the Python packages and the base image name."""
    digest = hashlib.sha256()
    wheels = sorted((REPOSITORY / "dist" / "wheels").rglob("*.whl"))
    kerberos = sorted((REPOSITORY / "requirements").glob("kerberos*.txt"))
    for path in [REPOSITORY / "Dockerfile", *wheels, *kerberos]:
        digest.update(path.name.encode())
        digest.update(hashlib.sha256(path.read_bytes()).digest())
    digest.update(os.environ.get("RAFTKEEPER_E2E_BASE", "").encode())
    return digest.hexdigest()[:12]


def _delete_stale_archives(kept: set[Path]) -> None:
    """Delete the image archives of earlier builds, which take hundreds of megabytes each."""
    for target in (*TARGETS, "next"):
        for path in (home() / "images").glob(f"{target}-*.tar"):
            if path not in kept:
                path.unlink()
