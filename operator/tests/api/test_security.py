"""CEL rules about the certificates of clients."""

import pytest
from tests.api.cel import violations

from raftkeeper_operator.api.security import ClientTls

BY_ISSUER = {"issuerRef": {"name": "ours"}}


@pytest.mark.parametrize("wish", ["Want", "Need"])
def test_clients_certificates_need_somebody_who_signs_them(wish: str) -> None:
    """The operator's own CA signs no clients, so all of them would be refused."""
    asked = {"mode": "Required", "clientAuth": wish}
    (message,) = violations(ClientTls.rules, ClientTls, asked, asked)
    assert "signs members only" in message
    for source in ({"secretName": "a"}, BY_ISSUER):
        assert violations(ClientTls.rules, ClientTls, asked | source, {}) == []
    assert violations(ClientTls.rules, ClientTls, {"mode": "Required"}, {}) == []
