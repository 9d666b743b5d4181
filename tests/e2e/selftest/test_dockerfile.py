"""Tests of the package lists from which the local base images are built."""

from e2e.framework.dockerfile import list_packages


def test_node_image_gets_the_packages_of_the_stages_that_it_uses() -> None:
    assert {"tini", "python3-gssapi", "python3-venv"} <= list_packages("node")


def test_node_image_gets_neither_the_variants_tools_nor_a_compiler() -> None:
    tools = {"netcat-openbsd", "procps"}
    assert tools <= list_packages("zookeeper")
    assert not list_packages("node") & {*tools, "gcc"}
