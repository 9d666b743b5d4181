"""Authenticates with kazoo, creates a znode and prints the identity in its ACL.

Arguments: address, mechanism, user, password, and the CA file for TLS.
"""

import sys

from kazoo.client import KazooClient
from kazoo.security import make_acl

TIMEOUT_S = 30.0


def main(address: str, mechanism: str, user: str, password: str, ca: str) -> None:
    options = {"mechanism": mechanism}
    if password:
        options |= {"username": user, "password": password}
    client = KazooClient(
        address, timeout=TIMEOUT_S, sasl_options=options, use_ssl=bool(ca), ca=ca or None
    )
    client.start(TIMEOUT_S)
    try:
        path = client.create("/kazoo-", sequence=True, acl=[make_acl("auth", "", all=True)])
        print(client.get_acls(path)[0][0].id)
    finally:
        client.stop()
        client.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
