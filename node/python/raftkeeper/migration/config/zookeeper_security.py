"""Rejects ZooKeeper security settings that were in effect and have no RaftKeeper equivalent.

Silently dropping such a setting would admit clients that ZooKeeper rejected, or lock out clients
that it admitted.
"""

from raftkeeper.migration.config.translation import SettingReader, Translation

PROVIDER_PACKAGE = "org.apache.zookeeper.server.auth."
PROVIDERS = {
    f"{PROVIDER_PACKAGE}{kind}AuthenticationProvider": kind
    for kind in ("SASL", "X509", "Digest", "IP", "Ensemble")
}

NO_REVOCATION = "revoked certificates are accepted until they expire"
NO_HTTPS = "the HTTP port has no TLS and no authentication"


def take_providers(translation: Translation, reader: SettingReader) -> set[str]:
    """Consume the authProvider settings, and return the built-in providers among them, such as `SASL`."""
    classes = {
        name: reader.text(name) for name in reader.names() if name.startswith("authProvider.")
    }
    for name, provider in classes.items():
        if provider and provider not in PROVIDERS:
            translation.reject(f"{name} = {provider}", "authentication plug-ins are not supported")
    return {PROVIDERS[provider] for provider in classes.values() if provider in PROVIDERS}


def reject_if_set(translation: Translation, reader: SettingReader, reasons: dict[str, str]) -> None:
    """Reject each setting named in `reasons` whose value is neither empty nor false."""
    for name, reason in reasons.items():
        if reader.peek(name) not in {"", "false"}:
            translation.reject(name, reason)


def check_tls(translation: Translation, reader: SettingReader, prefix: str) -> None:
    """Reject the untranslatable security settings of an enabled TLS port. `prefix` is `ssl` or `ssl.quorum`."""
    reasons = {
        f"{prefix}.crl": NO_REVOCATION,
        f"{prefix}.ocsp": NO_REVOCATION,
        f"{prefix}.ciphersuites": "cipher suites are not configurable",
        f"{prefix}.context.supplier.class": "TLS plug-ins are not supported",
        # ZooKeeper 3.10 prefers this store, so translating the common one would trust other CAs.
        f"{prefix}.server.trustStore.location": (
            f"a port has one truststore, so its CAs must be in {prefix}.trustStore.location"
        ),
    }
    if "TLSv1.2" not in reader.peek(f"{prefix}.enabledProtocols"):
        reasons[f"{prefix}.enabledProtocols"] = "TLS versions are not configurable"
    if prefix == "ssl":
        if reader.peek("ssl.hostnameVerification") != "false":
            reasons["ssl.clientHostnameVerification"] = (
                "client certificates are not matched against client addresses"
            )
        if reader.peek("ssl.authProvider") != "x509":
            reasons["ssl.authProvider"] = "client certificates always use the x509 scheme"
    else:
        reasons[f"{prefix}.client.keyStore.location"] = (
            f"a member has one certificate, so that in {prefix}.keyStore.location must also allow client authentication"
        )
    reject_if_set(translation, reader, reasons)
