"""Reads from the Dockerfile which base image, stages and Debian packages an image needs."""

import re
from collections.abc import Iterable
from pathlib import Path

from e2e.framework.cache import REPOSITORY

COMPILER_STAGE = "FROM ${COMPILER_BASE} "


def reduce_to(target: str, sources: Path = REPOSITORY) -> str:
    """Return the Dockerfile without the stages that `target` does not use. The legacy builder would build them."""
    text = (sources / "Dockerfile").read_text()
    header, *stages = _split(text)
    needed, kept = {target}, []
    # A stage can use only those above it.
    for stage in reversed(stages):
        if stage.splitlines()[0].split()[-1] in needed:
            needed.update(re.findall(r"^(?:FROM |COPY --from=)(\S+)", stage, re.MULTILINE))
            kept.append(stage)
    return header + "".join(reversed(kept))


def read_base(sources: Path = REPOSITORY) -> str:
    """Return the name of the default base image."""
    (name,) = re.findall(r"^ARG BASE=(\S+)", (sources / "Dockerfile").read_text(), re.MULTILINE)
    return str(name)


def list_packages(target: str, sources: Path = REPOSITORY) -> set[str]:
    """Return the packages that a build of `target` installs on BASE with WHEELS=prebuilt."""
    stages = _split(reduce_to(target, sources))
    return _find_packages(stage for stage in stages if not stage.startswith(COMPILER_STAGE))


def list_compiler_packages(target: str, sources: Path = REPOSITORY) -> set[str]:
    """Return the packages that a build of `target` installs on COMPILER_BASE."""
    stages = _split(reduce_to(target, sources))
    return _find_packages(stage for stage in stages if stage.startswith(COMPILER_STAGE))


def _split(text: str) -> list[str]:
    """Return the header, followed by the stages."""
    return re.split(r"^(?=FROM )", text, flags=re.MULTILINE)


def _find_packages(stages: Iterable[str]) -> set[str]:
    text = "".join(stages).replace("\\\n", " ")
    # An installation that follows a condition is for builds from source.
    lists = re.findall(r"^RUN apt-install ([^&\n]+)", text, re.MULTILINE)
    return {package for listed in lists for package in listed.split()}
