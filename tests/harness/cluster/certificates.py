"""TLS certificates for tests."""

import ssl
import subprocess
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

VALIDITY = timedelta(days=2)


def openssl(*arguments: object) -> None:
    """Run the openssl command, for certificates that trustme cannot produce."""
    subprocess.run(["openssl", *map(str, arguments)], check=True, capture_output=True)


def subject(common_name: str) -> str:
    """Return the RFC 2253 subject of a certificate from `CertificateAuthority.issue`."""
    return f"CN={common_name},OU=Tests,O=Example"


class CertificateAuthority:
    """A certificate authority that issues TLS certificates for tests. Its own certificate is stored in `file`."""

    def __init__(self, directory: Path) -> None:
        import trustme  # lazy, so that importing this package needs only the standard library

        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self.file = directory / "ca.pem"
        self._ca = trustme.CA()
        self._ca.cert_pem.write_to_path(self.file)

    def issue(
        self,
        common_name: str,
        file: Path,
        hosts: Sequence[str] = ("localhost", "127.0.0.1"),
        *,
        validity: timedelta = VALIDITY,
    ) -> Path:
        """Atomically write a new certificate and its private key to `file`, and return `file`.

        With a negative `validity`, the certificate has expired.
        """
        now = datetime.now(UTC)
        leaf = self._ca.issue_cert(
            *hosts,
            common_name=common_name,
            organization_name="Example",
            organization_unit_name="Tests",
            not_before=min(now, now + 2 * validity),
            not_after=now + validity,
        )
        temporary = self.directory / "new.pem"
        temporary.write_bytes(leaf.cert_chain_pems[0].bytes() + leaf.private_key_pem.bytes())
        return temporary.replace(file)

    def issue_without_extensions(self, common_name: str, file: Path) -> Path:
        """Write a certificate and its key to `file`, omitting X.509 extensions.

        This mimics the output of a plain `openssl x509 -req`.
        """
        return self.issue_for(f"/CN={common_name}", file)

    def issue_for(self, subject: str, file: Path) -> Path:
        """Like `issue_without_extensions`, for any subject in the notation of `openssl req -subj`."""
        ca_key, request, key = (self.directory / name for name in ("ca.key", "new.csr", "new.key"))
        self._ca.private_key_pem.write_to_path(ca_key)
        openssl(
            *("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
            *("-keyout", key, "-out", request, "-subj", subject),
        )
        openssl(
            *("x509", "-req", "-in", request, "-CA", self.file, "-CAkey", ca_key),
            *("-days", VALIDITY.days, "-CAcreateserial", "-out", file),
        )
        file.write_bytes(file.read_bytes() + key.read_bytes())
        return file

    def client_context(self, certificate: Path | None = None) -> ssl.SSLContext:
        """Return a client context that trusts this CA and optionally presents a certificate."""
        context = ssl.create_default_context(cafile=self.file)
        if certificate is not None:
            context.load_cert_chain(certificate)
        return context
