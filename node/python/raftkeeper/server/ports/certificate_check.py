"""Checks a member's certificate by letting the member connect to itself in memory.

Members normally share a CA file, so this handshake predicts those with the peers. It applies all of OpenSSL's rules,
including those for key usages, intermediate CAs, constraints and key sizes.
"""

import ssl
from collections.abc import Sequence
from typing import Any, Final

NO_CHECK_TIME: Final = 0x200000
"""OpenSSL's X509_V_FLAG_NO_CHECK_TIME, which `ssl` does not name."""

# OpenSSL's X509_V_ERR codes.
_SELF_SIGNED: Final = 18
_UNTRUSTED: Final = frozenset({2, 7, _SELF_SIGNED, 19, 20, 21})
_OUTSIDE_DATES: Final = frozenset({9, 10})
_WRONG_USAGE: Final = 26

_ROUNDS_MAX: Final = 8
"""A handshake takes three rounds at most."""


class HandshakeFailed(ValueError):
    """A member would reject its own certificate. The message gives the reason and the fix."""

    def __init__(self, error: ssl.SSLError, usage: str) -> None:
        """Describe the error of the side that requires the extended key usage `usage`."""
        self.code: int = getattr(error, "verify_code", 0)
        reason = getattr(error, "verify_message", None) or error.reason or str(error)
        if self.code == _WRONG_USAGE:
            advice = (
                f"it or its CA is not valid for {usage}; members both dial and accept, so issue one with "
                "the extended key usages serverAuth and clientAuth, and the key usage digitalSignature"
            )
        elif self.code in _UNTRUSTED:
            advice = (
                "it is not signed by a CA in peer.tls_ca; append its intermediate CAs to the certificate "
                "file, or add its CA to peer.tls_ca on every member"
            )
        elif self.is_about_dates:
            advice = "check this machine's clock, and the dates of the certificate and its CAs"
        else:
            advice = "issue another certificate, or correct its CA"
        super().__init__(f"{reason}: {advice}")

    @property
    def is_about_dates(self) -> bool:
        return self.code in _OUTSIDE_DATES


def shake_hands(server: ssl.SSLContext, client: ssl.SSLContext) -> Sequence[Any]:
    """Run a handshake in memory, and return the server's verified chain. Raise HandshakeFailed if it fails."""
    to_server = ssl.MemoryBIO()
    to_client = ssl.MemoryBIO()
    dialer = client.wrap_bio(to_client, to_server)
    acceptor = server.wrap_bio(to_server, to_client, server_side=True)
    unfinished = {dialer: "serverAuth", acceptor: "clientAuth"}
    for _ in range(_ROUNDS_MAX):
        for end, usage in tuple(unfinished.items()):
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                continue
            except ssl.SSLError as error:
                raise HandshakeFailed(error, usage) from error
            del unfinished[end]
        if not unfinished:
            # The public method returns only each certificate's bytes, without its parsed names.
            return dialer._sslobj.get_verified_chain() or ()  # type: ignore[attr-defined]
    raise ValueError("a handshake with the certificate does not finish")


def may_list_only_peers(context: ssl.SSLContext, failure: HandshakeFailed) -> bool:
    """Return whether the CA file may trust the other members' own certificates, and omit only this member's.

    Such a file works, but cannot tell whether the peers trust this member.
    """
    counts = context.cert_store_stats()
    if counts["x509"] > counts["x509_ca"]:
        return failure.code in _UNTRUSTED
    # `openssl req -x509` marks self-signed certificates as CAs, so only their number suggests that they are members'.
    return failure.code == _SELF_SIGNED and counts["x509"] > 1


def issuers_in_ca_file(context: ssl.SSLContext, verified: Sequence[Any]) -> tuple[bytes, ...]:
    """Return the DER certificates of the CA file on which a verified chain depends.

    Of several with the same subject, return the last to expire, because a renewal leaves the old one in the file.
    """
    infos: list[dict[str, Any]] = list(context.get_ca_certs())
    authorities = sorted(
        zip(infos, context.get_ca_certs(binary_form=True), strict=True),
        key=lambda pair: ssl.cert_time_to_seconds(pair[0]["notAfter"]),
    )
    latest = {info["subject"]: der for info, der in authorities}
    subjects = (certificate.get_info()["subject"] for certificate in verified[1:])
    return tuple(latest[subject] for subject in subjects if subject in latest)
