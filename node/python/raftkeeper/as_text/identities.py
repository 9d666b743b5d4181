"""Finds out what an ACL would permit a session, before any znode has that ACL.

Only the server knows all of a session's identities, whether it is a superuser, and on ZooKeeper how passwords are
hashed. It is asked with a rehearsal that creates a znode for one identity, and then writes it. A session that may not
create that znode is judged by its credentials and by `whoAmI`.
"""

import ipaddress
import uuid
from collections.abc import Mapping
from functools import cached_property
from itertools import chain
from typing import Final

from raftkeeper.as_text.changes import encode_create, encode_overwrite, rehearse
from raftkeeper.as_text.model import Acl, Znode
from raftkeeper.client.description import ServerDescription
from raftkeeper.client.errors import ConnectionLost, ZnodeError
from raftkeeper.client.znodes.client import ANY_VERSION, Client
from raftkeeper.protocol import wire
from raftkeeper.protocol.acls import ANYONE, READ, WRITE, Identity, derive_digest_ids, is_masked
from raftkeeper.protocol.paths import child_path

_SUPERUSER: Final = ("super", "")
"""How `whoAmI` lists a session to which ACLs do not apply. No ACL can name it."""


class Identities:
    """The identities of a session.

    Args:
        client: The session.
        server: What it is connected to.
        places: The live znodes under which a rehearsal might create one, with their ACLs if those are known.
    """

    def __init__(
        self, client: Client, server: ServerDescription, places: Mapping[str, Acl | None]
    ) -> None:
        self._client = client
        self._server = server
        self._places = places
        self._answers: dict[Identity, bool] = {}
        self._lacking: dict[tuple[Acl, int], list[str]] = {}
        self._digests = [
            derive_digest_ids(credential, server.digest_algorithm)
            for scheme, credential in dict.fromkeys(client.session.server.identities)
            if scheme == "digest"
        ]
        """For each password, the IDs that the server may have derived from it."""

    def find_lacking(self, acl: Acl, permissions: int) -> list[str]:
        """Return the names of those permissions that an ACL does not grant. A masked entry grants nothing."""
        lacking = self._lacking.get((acl, permissions))
        if lacking is None:
            lacking = self._lacking[acl, permissions] = [
                name
                for name, bit in wire.PERMISSIONS.items()
                if permissions & bit and not self._holds(acl, bit)
            ]
        return lacking

    def unmask_own(self, live: Acl, permission: int, wanted: Acl) -> Acl:
        """Put the hash from `wanted` into the masked entry without which the session would lack a permission."""
        users = [min(ids).partition(":")[0] for ids in self._digests if ids]
        suspects = [
            entry
            for entry in live
            if entry.permissions & permission
            and (entry.scheme != "digest" or entry.identity.partition(":")[0] in users)
        ]
        if len(suspects) != 1 or not is_masked(own := suspects[0]):
            return live
        user = own.identity.partition(":")[0]
        matches = {
            entry.identity
            for entry in wanted
            if entry.identity.startswith(f"{user}:") and self._seems_own(entry[1:])
        }
        if users.count(user) != 1 or len(matches) != 1:
            return live
        return tuple(own._replace(identity=min(matches)) if one is own else one for one in live)

    def _holds(self, acl: Acl, bit: int) -> bool:
        granted = [one[1:] for one in acl if one.permissions & bit and not is_masked(one)]
        # No hash is masked for a superuser.
        exemptions = [] if any(map(is_masked, acl)) else [_SUPERUSER]
        likeliest_first = chain(filter(self._seems_own, granted), exemptions, granted)
        return ANYONE in granted or any(map(self._is_own, likeliest_first))

    def _is_own(self, identity: Identity) -> bool:
        if identity not in self._answers:
            # RaftKeeper tells its algorithm and every identity, except the superuser that `auth.skip_acl` makes.
            is_certain = self._server.is_raftkeeper and (
                identity != _SUPERUSER or self._seems_own(identity)
            )
            answer = None if is_certain else self._ask(identity)
            self._answers[identity] = self._seems_own(identity) if answer is None else answer
        return self._answers[identity]

    def _ask(self, identity: Identity) -> bool | None:
        """Return whether the server lets the session write as `identity`, or None if it cannot be asked."""
        entry = (
            wire.AclEntry(READ, *ANYONE)
            if identity == _SUPERUSER
            else wire.AclEntry(WRITE, *identity)
        )
        path = self._client.server_path(self._scratch)
        operations = [
            encode_create(path, Znode(b"", (entry,))),
            encode_overwrite(path, b"", ANY_VERSION),
        ]
        ((position, error),) = rehearse(self._client, [operations], self._scratch)
        if error == wire.OK:
            return True
        return False if (position, error) == (1, wire.NO_AUTH) else None

    @cached_property
    def _scratch(self) -> str:
        """An unused path, if possible one that the session may create."""
        promising = (
            path
            for path, acl in self._places.items()
            for entry in acl or ()
            if entry.permissions & wire.PERMISSIONS["create"] and self._seems_own(entry[1:])
        )
        return child_path(next(promising, next(iter(self._places))), uuid.uuid4().hex)

    def _seems_own(self, identity: Identity) -> bool:
        scheme, name = identity
        if identity == ANYONE:
            return True
        if scheme == "digest":
            return any(name in ids for ids in self._digests)
        own = [own_name for own_scheme, own_name in self._reported if own_scheme == scheme]
        if scheme == "ip":
            return any(_is_in_network(address, name) for address in own)
        return bool(own) if identity == _SUPERUSER else name in own

    @cached_property
    def _reported(self) -> list[Identity]:
        try:
            return self._client.identities()
        except ConnectionLost, ZnodeError:
            if self._server.is_raftkeeper:
                raise
            return []  # ZooKeeper has `whoAmI` since 3.7


def _is_in_network(address: str, network: str) -> bool:
    try:
        return ipaddress.ip_address(address) in ipaddress.ip_network(network, strict=False)
    except ValueError:
        return False
