"""Tests of the last step of SASL GSSAPI, with a fake security context. The compatibility tests use a real KDC."""

import importlib
import sys
from collections.abc import Iterator
from types import ModuleType, SimpleNamespace

import pytest

from raftkeeper.server.settings.name_rules import NameRules

MODULE = "raftkeeper.server.clients.sasl.kerberos"


@pytest.fixture
def kerberos(monkeypatch: pytest.MonkeyPatch) -> Iterator[ModuleType]:
    """Import the Kerberos module without requiring the optional gssapi package."""
    monkeypatch.setitem(sys.modules, "gssapi", SimpleNamespace(SecurityContext=object))
    monkeypatch.delitem(sys.modules, MODULE, raising=False)
    yield importlib.import_module(MODULE)
    del sys.modules[MODULE]


@pytest.mark.parametrize("principal", ["mallory@EXAMPLE.COM", "mallory@NO-RULE.EXAMPLE.COM"])
def test_requested_authorization_id_is_ignored(kerberos: ModuleType, principal: str) -> None:
    context = SimpleNamespace(
        complete=True,
        initiator_name=principal,
        target_name="zookeeper/host@EXAMPLE.COM",
        wrap=lambda message, encrypt: SimpleNamespace(message=message),
        unwrap=lambda message: SimpleNamespace(message=message),
    )
    exchange = kerberos.KerberosExchange(context, NameRules())
    offer = exchange.step(b"").token
    assert exchange.step(offer + b"super").name == principal
