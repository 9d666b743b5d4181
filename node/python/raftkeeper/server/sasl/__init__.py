"""Logins of clients by SASL: with a password (DIGEST-MD5), or by Kerberos (GSSAPI).

`client_logins` moves tokens between the engine and a mechanism; `digest_md5` and `kerberos` are the two that
ZooKeeper's clients speak. None of them knows ACLs: who has logged in is told to the engine, and an id from then on.
"""

from raftkeeper.server.sasl.client_logins import ClientLogins, open_mechanisms

__all__ = ["ClientLogins", "open_mechanisms"]
