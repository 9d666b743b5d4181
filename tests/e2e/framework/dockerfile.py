"""Reads from the Dockerfile which stages and Debian packages an image needs."""

import re
from pathlib import Path

from e2e.framework.cache import REPOSITORY


def reduce_to(target: str, sources: Path = REPOSITORY) -> str:
    """Return the Dockerfile without the stages that `target` does not use. The legacy builder would build them."""
    text = (sources / "Dockerfile").read_text()
    header, *stages = re.split(r"^(?=FROM )", text, flags=re.MULTILINE)
    needed, kept = {target}, []
    # A stage can use only those above it.
    for stage in reversed(stages):
        if stage.splitlines()[0].split()[-1] in needed:
            needed.update(re.findall(r"^(?:FROM |COPY --from=)(\S+)", stage, re.MULTILINE))
            kept.append(stage)
    return header + "".join(reversed(kept))


def list_packages(target: str) -> set[str]:
    """Return the packages that a build of `target` installs with WHEELS=prebuilt."""
    text = reduce_to(target).replace("\\\n", " ")
    # An installation that follows a condition is for builds from source.
    lists = re.findall(r"^RUN apt-install ([^&\n]+)", text, re.MULTILINE)
    return {package for listed in lists for package in listed.split()}
