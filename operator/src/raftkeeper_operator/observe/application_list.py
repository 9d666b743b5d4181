"""The format of the list Secret. See docs/design/operator.md#applications.

That Secret, `<cluster>-applications`, holds the file that the members enforce, the clients' CA, and every issued
certificate. One write changes them together, so a certificate exists exactly as long as its lines. Members mount only
the file and the CAs to trust. Each application's own Secret is derived from it.
"""

import hashlib
from collections.abc import Mapping
from typing import Final

from raftkeeper_operator.api.applications import is_issued
from raftkeeper_operator.manifests.authentication import APPLICATIONS_FILE
from raftkeeper_operator.observe.observed_applications import ApplicationList, Line, StoredList
from raftkeeper_operator.tls.authority import (
    Issued,
    bundle,
    certificates_in,
    fingerprint_of,
    identity_of,
    is_signed_by,
)
from raftkeeper_operator.tls.rotation import BUNDLE, CERTIFICATE, KEY, Data, is_usable

MAY_BE_OPEN, IN_FORCE, ENDED = "may-be-open", "in-force", "ended"
"""The keys that are present while the flags of `ApplicationList` are true."""
CERTIFICATE_SUFFIX: Final = f".{CERTIFICATE}"


def encode_list(
    content: ApplicationList, authority: Issued, credentials: Mapping[str, Issued]
) -> dict[str, str]:
    """Return the data of the list Secret. `credentials` has a certificate for each of the list's holders."""
    data = {CERTIFICATE: authority.certificate, KEY: authority.key}
    logins = {}
    for name in content.holders:
        issued = credentials[name]
        data |= {f"{name}.{CERTIFICATE}": issued.certificate, f"{name}.{KEY}": issued.key}
        logins[name] = _login(issued.certificate)
    data[APPLICATIONS_FILE] = "".join(
        f"{line.znode} {line.identity or logins[line.holder]}\n" for line in content.lines
    )
    own = authority.certificate if content.trusts_own_authority else ""
    data[BUNDLE] = bundle(own, *content.user_authorities)
    flags = {
        MAY_BE_OPEN: content.may_be_open,
        IN_FORCE: content.is_in_force,
        ENDED: content.has_ended,
    }
    return data | {key: "true" for key, is_set in flags.items() if is_set}


def read_list(data: Data, resource_version: str = "") -> StoredList:
    """Parse the data of the list Secret."""
    file, trusted = data.get(APPLICATIONS_FILE, ""), certificates_in(data.get(BUNDLE, ""))
    holders = {
        _login(certificate): key.removesuffix(CERTIFICATE_SUFFIX)
        for key, pem in data.items()
        if key.endswith(CERTIFICATE_SUFFIX)
        for certificate in certificates_in(pem)
    }
    lines = []
    for text in file.split("\n"):
        znode, _, login = text.partition(" ")
        if login:
            is_held = login in holders
            lines.append(Line(znode, holder=holders[login]) if is_held else Line(znode, login))
    content = ApplicationList(
        tuple(lines),
        trusts_own_authority=data.get(CERTIFICATE) in trusted,
        user_authorities=tuple(one for one in trusted if one != data.get(CERTIFICATE)),
        may_be_open=MAY_BE_OPEN in data,
        is_in_force=IN_FORCE in data,
        has_ended=ENDED in data,
    )
    authority, credentials = authority_of(data), credentials_of(data)
    identities = {name: identity_of(issued.certificate) for name, issued in credentials.items()}
    return StoredList(
        content,
        resource_version,
        hashlib.sha256(file.encode()).hexdigest(),
        identities,
        has_pins=any(map(is_issued, identities.values())),
        is_intact=authority is not None
        and credentials.keys() >= set(content.holders)
        and encode_list(content, authority, credentials) == data,
    )


def authority_of(data: Data) -> Issued | None:
    """Return the clients' CA, or None if the list Secret has no usable one."""
    return Issued(data[CERTIFICATE], data[KEY]) if is_usable(data) else None


def credentials_of(data: Data) -> dict[str, Issued]:
    """Return the usable certificates that the clients' CA has issued, with their keys, by application."""
    if (authority := authority_of(data)) is None:
        return {}
    found = {}
    for name in (
        key.removesuffix(CERTIFICATE_SUFFIX) for key in data if key.endswith(CERTIFICATE_SUFFIX)
    ):
        files = {file: data.get(f"{name}.{file}", "") for file in (CERTIFICATE, KEY)}
        if is_usable(files) and is_signed_by(files[CERTIFICATE], authority.certificate):
            found[name] = Issued(files[CERTIFICATE], files[KEY])
    return found


def _login(certificate: str) -> str:
    """Return the text by which a line names an issued certificate.

    Every certificate of one name has the same reserved subject, so the line pins the current one. A stored certificate
    with another subject is the only one that has it.
    """
    identity = identity_of(certificate)
    return f"{identity} sha256={fingerprint_of(certificate)}" if is_issued(identity) else identity
