"""Tests of what the stand-ins for the base images are built from."""

from pathlib import Path

import pytest

from e2e.framework.base_image import parse_name
from e2e.framework.cache import REPOSITORY
from e2e.framework.dockerfile import list_compiler_packages, list_packages, read_base


def test_node_image_gets_the_packages_of_the_stages_that_it_uses() -> None:
    assert {"tini", "libgssapi-krb5-2"} <= list_packages("node")


def test_node_image_gets_neither_the_variants_tools_nor_a_compiler() -> None:
    tools = {"netcat-openbsd", "procps"}
    assert tools <= list_packages("zookeeper")
    assert not list_packages("node") & {*tools, "gcc", "libkrb5-dev"}


def test_only_the_server_images_need_a_compiler_to_build() -> None:
    assert {"gcc", "libkrb5-dev"} <= list_compiler_packages("node")
    assert list_compiler_packages("operator") == set()


def test_stand_in_has_the_pinned_python() -> None:
    _, python = parse_name(read_base())
    assert python == (REPOSITORY / ".python-version").read_text().strip()


def test_stand_in_for_other_sources_follows_their_dockerfile(tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text(
        "ARG BASE=debian:bookworm-slim\nFROM ${BASE} AS node\nRUN apt-install python3\n"
    )
    assert parse_name(read_base(tmp_path)) == ("bookworm", None)
    assert list_packages("node", tmp_path) == {"python3"}
    assert list_compiler_packages("node", tmp_path) == set()


def test_unknown_base_image_has_no_stand_in() -> None:
    with pytest.raises(ValueError, match="set RAFTKEEPER_E2E_BASE"):
        parse_name("python:3.14-alpine")
