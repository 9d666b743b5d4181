"""A certificate authority for the local cluster and for TLS clients, based on openssl.

Kubernetes needs specific subjects and key files. The keys are stored unencrypted.
"""

import base64
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from e2e.framework.api import Api
from e2e.framework.shell import run

DAYS = "365"


@dataclass(frozen=True, slots=True)
class Issued:
    """A certificate and its key."""

    certificate: Path
    key: Path


class Authority:
    """A CA that stores its key and the certificates it issues in one directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.certificate = directory / "ca.crt"

    def create(self, subject: str) -> None:
        """Create the CA's key and certificate."""
        self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        make_key(self._directory / "ca.key")
        run(
            *["openssl", "req", "-x509", "-new", "-sha256", "-days", DAYS, "-subj", subject],
            *[
                "-addext",
                "keyUsage=critical,keyCertSign,cRLSign",
            ],  # strict verification requires it
            *["-key", self._directory / "ca.key", "-out", self.certificate],
        )

    def issue(self, name: str, subject: str, alternatives: Sequence[str] = ()) -> Issued:
        """Issue a client and server certificate. `alternatives` are SANs such as `DNS:…` or `IP:…`."""
        issued = Issued(self._directory / f"{name}.crt", self._directory / f"{name}.key")
        request = self._directory / f"{name}.csr"
        make_key(issued.key)
        run("openssl", "req", "-new", "-key", issued.key, "-subj", subject, "-out", request)
        lines = ["extendedKeyUsage=clientAuth,serverAuth"]
        lines += [f"subjectAltName={','.join(alternatives)}"] if alternatives else []
        extensions = self._directory / f"{name}.extensions"
        extensions.write_text("\n".join(lines) + "\n")
        run(
            *["openssl", "x509", "-req", "-sha256", "-days", DAYS, "-in", request],
            *["-CA", self.certificate, "-CAkey", self._directory / "ca.key", "-CAcreateserial"],
            *["-extfile", extensions, "-out", issued.certificate],
        )
        return issued


def make_key(path: Path) -> None:
    """Generate a P-256 private key."""
    run("openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", path)


def make_tls_secret(
    api: Api, namespace: str, name: str, authority: Authority, issued: Issued
) -> None:
    """Create a TLS Secret in the format that cert-manager uses."""
    files = {
        "ca.crt": authority.certificate,
        "tls.crt": issued.certificate,
        "tls.key": issued.key,
    }
    data = {key: base64.b64encode(path.read_bytes()).decode() for key, path in files.items()}
    body = {"metadata": {"name": name}, "type": "kubernetes.io/tls", "data": data}
    api.create("secrets", namespace, body)
