"""Reads from the Dockerfile which Debian packages a build needs."""

import re

from e2e.framework.cache import REPOSITORY


def list_packages(target: str) -> set[str]:
    """Return the packages that the stage `target`, and the stages that it uses, install with WHEELS=prebuilt."""
    stages = _read_stages()
    text = stages[target]
    # An installation that follows a condition is for builds from source.
    lists = re.findall(r"^RUN apt-install ([^&\n]+)", text, re.MULTILINE)
    packages = {package for listed in lists for package in listed.split()}
    for source in re.findall(r"^(?:FROM |COPY --from=)(\S+)", text, re.MULTILINE):
        if source in stages:
            packages |= list_packages(source)
    return packages


def _read_stages() -> dict[str, str]:
    """Return the text of each stage by its name, with every instruction on one line."""
    text = (REPOSITORY / "Dockerfile").read_text().replace("\\\n", " ")
    _, *stages = re.split(r"^(?=FROM )", text, flags=re.MULTILINE)
    return {stage.splitlines()[0].split()[-1]: stage for stage in stages}
