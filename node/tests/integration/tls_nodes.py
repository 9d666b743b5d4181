"""Real nodes that clients reach over TLS: one alone, and an ensemble of three."""

import socket
import ssl
from pathlib import Path
from typing import Any

from tests.integration.certificates import CertificateAuthority
from tests.integration.ensemble_process import EnsembleProcess
from tests.integration.node_process import NodeProcess

from harness.cluster.ports import free_port
from raftkeeper.server.tls import build_client_context


def secured(authority: CertificateAuthority, certificate: Path, port: int) -> dict[str, object]:
    """Settings of a node with a port for TLS; its certificate is written."""
    return {
        "client_tls_port": port,
        "client_tls_certificate": authority.sign("/CN=node", certificate),
        "client_tls_ca": authority.file,
    }


class TlsNode(NodeProcess):
    """With both ports open, and a certificate of `authority`."""

    def __init__(self, directory: Path, **settings: object) -> None:
        self.authority = CertificateAuthority(directory / "ca")
        self.certificate = directory / "node.pem"
        self.tls_port = free_port()
        super().__init__(
            directory, **secured(self.authority, self.certificate, self.tls_port), **settings
        )

    def context(self, certificate: Path | None = None) -> ssl.SSLContext:
        """A client's, that trusts the CA."""
        context = build_client_context(self.authority.file)
        if certificate is not None:
            context.load_cert_chain(certificate)
        return context

    def serial(self) -> str:
        """Of the certificate that is shown to a new connection."""
        context = self.context()
        with (
            socket.create_connection(("127.0.0.1", self.tls_port), 5) as sock,
            context.wrap_socket(sock, server_hostname="localhost") as secure,
        ):
            certificate: Any = secure.getpeercert()
        return str(certificate["serialNumber"])

    def figure(self, name: str) -> float:
        """One of /metrics."""
        lines = self.page("/metrics").splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))


class TlsEnsemble(EnsembleProcess):
    """Three members with certificates of `authority`."""

    def __init__(self, directory: Path) -> None:
        self.authority = CertificateAuthority(directory / "ca")
        super().__init__(directory)
        self.tls_ports = [free_port() for _ in self.nodes]
        for node, port in zip(self.nodes.values(), self.tls_ports, strict=True):
            node.settings |= secured(self.authority, node.directory / "node.pem", port)
