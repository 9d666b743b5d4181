"""SASL authentication of clients with DIGEST-MD5 or Kerberos (GSSAPI), the mechanisms that ZooKeeper's clients use.

`authenticator` passes tokens between the engine and a mechanism. This package knows nothing about
ACLs: it reports the authenticated name to the engine.
"""

from raftkeeper.server.clients.sasl.authenticator import SaslAuthenticator, open_mechanisms

__all__ = ["SaslAuthenticator", "open_mechanisms"]
