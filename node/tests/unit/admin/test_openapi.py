"""Tests that the OpenAPI document and the reference page match the route table."""

from pathlib import Path

from make_openapi import render_document

from raftkeeper.admin.member_api import OPENAPI_FILE
from raftkeeper.protocol.admin_models.route import Role
from raftkeeper.protocol.admin_routes import ROUTES

PAGE = Path(__file__).parents[4] / "docs/reference/admin-api.md"


def test_committed_openapi_document_is_current() -> None:
    assert OPENAPI_FILE.read_text() == render_document(), "run `make generate`"


def test_every_route_is_documented_in_the_admin_api_reference() -> None:
    page = PAGE.read_text()
    names = [f"{route.method} {route.path}" for route in ROUTES.values()]
    assert [name for name in names if f"`{name}`" not in page] == []


def test_changes_and_downloads_require_the_admin_role() -> None:
    for name, route in ROUTES.items():
        if route.method != "GET" or route.response is bytes:
            assert route.role is Role.ADMIN, name
