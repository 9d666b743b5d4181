"""An ensemble that tests control through the admin API."""

from pathlib import Path
from typing import Any

from harness.polling import wait_until
from raftkeeper.client.admin import Access, AdminError
from raftkeeper.diagnostics.leader import LeaderClient

from .ensemble import Ensemble
from .node import TOKEN, Node
from .ports import HOST, free_port


class EnsembleClient(LeaderClient):
    def members(self) -> dict[str, Any]:
        """Return the membership as JSON, using a linearizable read on the leader."""
        return self.ask(self.find_leader().endpoint, "GET", "/v1/members?linearizable=true")


class AdminEnsemble(Ensemble[Node]):
    """An ensemble with the admin API enabled, and shortcuts for common admin requests."""

    def __init__(self, directory: Path, **options: Any) -> None:
        super().__init__(directory, admin=True, **options)

    def client(self, *numbers: int, timeout_s: float = 10.0) -> EnsembleClient:
        """Return an admin client for the given members, or for all members."""
        return EnsembleClient(
            Access(tuple(map(self.endpoint, numbers or self.nodes)), TOKEN, None, timeout_s)
        )

    def endpoint(self, number: int) -> str:
        """Return a member's admin address."""
        return f"{HOST}:{self.nodes[number].admin_port}"

    def status(self, number: int) -> dict[str, Any]:
        """Return a member's status."""
        return self.client().ask(self.endpoint(number), "GET", "/v1/status")

    def make_leader(self, number: int) -> None:
        """Transfer leadership to a member, and wait until it leads.

        A member is ready before it has a link to every voter, and a transfer to it is rejected until then.
        """

        def leads() -> bool:
            self.client().transfer(number)
            return self.leader() == number

        wait_until(leads, f"member {number} is the leader", retry_on=(AdminError,))

    def start_waiting(self, number: int) -> str:
        """Start an empty node that waits to be added to the ensemble, and return its peer address."""
        peer_port = free_port()
        self.nodes[number] = Node(
            self.directory / str(number),
            peer_port=peer_port,
            peer_secret_file=self.nodes[1].settings["peer_secret_file"],
            ensemble_join="true",
            **self.options,
        ).launch()
        wait_until(lambda: self.is_waiting(number), "the new node is waiting to be added")
        return f"{HOST}:{peer_port}"

    def caught_up(self, member: int) -> bool:
        """Return whether the leader considers a member caught up."""
        rows = self.client().members()["members"]
        return any(row["id"] == member and row["caught_up"] for row in rows)

    def is_waiting(self, number: int) -> bool:
        """Return whether a node is waiting to be added to the ensemble."""
        try:
            return bool(self.status(number)["identity"]["state"] == "waiting")
        except AdminError:
            return False
