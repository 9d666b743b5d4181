"""ZooKeeper and nodes judge a new list of members alike, and show the same config afterwards."""

from __future__ import annotations

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from harness.cluster import ServerProfile, make

pytestmark = [pytest.mark.compat, pytest.mark.timeout(300)]

SETTINGS = ServerProfile(super_digest="super:D/InIHSb7yEEbrWz8b9l71RjZJU=", reconfig=True)


def roles(config: str) -> dict[str, str]:
    """Of the members, by `server.N`."""
    servers = (line.split("=") for line in config.splitlines() if line.startswith("server."))
    return {name: text.partition(";")[0].rpartition(":")[2] for name, text in servers}


@pytest.mark.parametrize("kind", ["zookeeper", "raftkeeper"])
def test_new_lists_have_the_same_outcome(kind: str) -> None:
    """Wrong lists change nothing. What is taken has a higher version, also if it is the list as it was."""
    with make(kind, SETTINGS, nodes=4) as peer:
        client = KazooClient(peer.address.partition(",")[0], timeout=30)
        client.start(timeout=30)
        client.add_auth("digest", "super:test")

        def version() -> int:
            return int(client.get("/zookeeper/config")[0].decode().partition("version=")[2], 16)

        def outcome(members: str, from_config: int = -1) -> str | dict[str, str]:
            before = version()
            try:
                data, _ = client.reconfig(None, None, members, from_config=from_config)
            except KazooException as error:
                assert version() == before
                return type(error).__name__
            assert version() > before
            assert client.get("/zookeeper/config")[0] == data
            return roles(data.decode())

        every = client.get("/zookeeper/config")[0].decode().splitlines()[:4]
        absent = [f"server.{n}=127.0.0.1:{n}:1{n}:participant;127.0.0.1:2{n}" for n in (5, 6, 7)]
        assert outcome("what is this") == "BadArgumentsError"
        assert outcome("\n".join([*every, "what=3"])) == "BadArgumentsError"
        assert outcome(",".join([*every, "server.5=127.0.0.1"])) == "BadArgumentsError"
        assert outcome(",".join([*every[:2], *absent])) == "NewConfigNoQuorumError"
        assert outcome(",".join(every), version() + 1) == "BadVersionError"
        four = dict.fromkeys(("server.1", "server.2", "server.3", "server.4"), "participant")
        assert outcome("") == four
        assert outcome("\n".join([*every, "version=1"]), version()) == four
        # ZooKeeper's clients lose their connections when the leader gets another role. Member 2 never leads: an
        # election needs three members here, and the highest wins.
        observer = every[1].replace("participant", "observer")
        assert outcome(",".join([every[0], observer, *every[2:]])) == {
            **four,
            "server.2": "observer",
        }
        del four["server.2"]
        assert outcome("\n".join([every[0], *every[2:]])) == four
        client.stop()
        client.close()
