"""A fake ensemble: a shared membership, and an admin API server for each pod.

The fake does not run Raft. It has a leader whenever a majority of the voters is running. Config indexes, operation
IDs, incarnations and member IDs behave as in a real ensemble, because the operator depends on them.
"""

import hashlib
import json
import ssl
from collections.abc import Awaitable, Callable
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from aiohttp import web
from tests.clients.responses import PROGRESS, STARTING
from tests.model.leader import LEADER_NEW_MS, judged

from raftkeeper_operator.clients.keeper_models import Members, Status
from raftkeeper_operator.observe.admin_responses import read_ensemble

ADMIN_PORT = 8081
IDLE_MS = 24 * 3_600_000
"""The fake nodes have no work to do, so they report no recent progress."""


@dataclass
class Disk:
    """The member identity stored on a fake data volume."""

    incarnation: str
    member_id: int = 0
    cluster_id: str = ""
    recovery_epoch: int = 0


@dataclass
class Node:
    """A running RaftKeeper container in the fake ensemble."""

    pod: str
    address: str
    disk: Disk
    bootstrap: dict[str, str]
    draining: bool = False
    clients: int = 0
    restart_blocker: str = ""
    lost_files: str = ""
    memory_level: str = "ok"
    is_silent: bool = False
    """Whether its admin API fails every request."""
    shed_rounds: list[dict[str, int]] = field(default_factory=list)
    applications: str | None = None
    """The file of applications that it has loaded, or None without the setting."""
    pins_certificates: bool = True


@dataclass
class Row:
    """A member's entry in the fake ensemble's membership."""

    id: int
    address: str
    incarnation: str
    role: str
    zone: str = ""
    client_address: str = ""


class Rejected(Exception):
    """An error response from the admin API."""

    def __init__(self, status: int, code: str) -> None:
        super().__init__(code)
        self.status = status
        self.code = code


@dataclass
class Keepers:
    """The state of the fake ensemble and its running nodes."""

    token: str = ""
    rows: list[Row] = field(default_factory=list)
    nodes: dict[str, Node] = field(default_factory=dict)
    config_index: int = 0
    next_id: int = 1
    leader_id: int = 0
    term: int = 1
    bootstrapped: int = 0
    operations: dict[str, str] = field(default_factory=dict)
    done: list[str] = field(default_factory=list)
    cluster_id: str = "c" * 32
    recovery_epoch: int = 0
    grant: dict[str, Any] | None = None
    is_partitioned: bool = False
    """Whether no node reaches another."""
    domain: str = "cluster.local"
    """The fake DNS domain. Addresses in any other domain do not resolve."""

    def running(self, row: Row) -> Node | None:
        return next((n for n in self.nodes.values() if n.disk.incarnation == row.incarnation), None)

    def voters(self) -> list[Row]:
        return [row for row in self.rows if row.role == "voter"]

    def tick(self) -> None:
        """Bootstrap the ensemble if possible, and elect a leader if there is a quorum."""
        self._bootstrap()
        voters = self.voters()
        alive = [row for row in voters if self.running(row) and self._resolves(row.address)]
        if len(voters) > 1:
            alive = [row for row in alive if not self._is_isolated(row)]
        if len(alive) * 2 <= len(voters) or self.is_partitioned:
            self.leader_id = 0
        elif self.leader_id not in {row.id for row in alive}:
            self.leader_id, self.term = alive[0].id, self.term + 1

    def _is_isolated(self, row: Row) -> bool:
        node = self.running(row)
        return node is not None and "listen" in node.bootstrap

    def _resolves(self, address: str) -> bool:
        return f".svc.{self.domain}:" in address

    def _bootstrap(self) -> None:
        bootstrapping = [n for n in self.nodes.values() if n.bootstrap.get("bootstrap") == "true"]
        if self.rows or not bootstrapping:
            return
        listed = dict(
            item.split("=", 1) for item in bootstrapping[0].bootstrap["members"].split(",")
        )
        by_address = {node.address: node for node in bootstrapping if self._resolves(node.address)}
        if all(a in by_address and not by_address[a].disk.member_id for a in listed.values()):
            self.bootstrapped += 1
            self.held = bootstrapping[0].bootstrap.get("hold") == "true"
            assert self.bootstrapped == 1, "bootstrapped twice"
            for number, address in listed.items():
                node = by_address[address]
                node.disk.member_id, node.disk.cluster_id = int(number), self.cluster_id
                self.rows.append(Row(int(number), address, node.disk.incarnation, "voter"))
            self.next_id, self.config_index = len(self.rows) + 1, 1

    def apply_recovery(self, node: Node) -> None:
        """Apply a requested forced recovery (`ensemble.recovery`) to a starting node, before it contacts any peer."""
        epoch, _, survivor = node.bootstrap.get("recovery", "").partition("@")
        disk = node.disk
        if not epoch or disk.recovery_epoch >= int(epoch):
            return
        disk.recovery_epoch = int(epoch)
        disk.incarnation = f"{int(epoch):08x}{disk.incarnation[8:]}"
        if survivor != node.address or not disk.member_id:
            disk.member_id, disk.cluster_id = 0, ""
            return
        self.recovery_epoch, self.cluster_id = int(epoch), f"{int(epoch):032x}"
        disk.member_id, disk.cluster_id = self.next_id, self.cluster_id
        self.rows = [Row(self.next_id, node.address, disk.incarnation, "voter")]
        self.next_id, self.config_index, self.leader_id = self.next_id + 1, 50, 0

    def serves(self, pod: str) -> bool:
        node = self.nodes.get(pod)
        mine = node is not None and any(r.incarnation == node.disk.incarnation for r in self.rows)
        return bool(self.leader_id) and mine

    # Handling admin API requests

    import_record: dict[str, Any] | None = None
    held = False

    def status(self, node: Node) -> dict[str, Any]:
        row = next((r for r in self.rows if r.incarnation == node.disk.incarnation), None)
        leads = row is not None and row.id == self.leader_id
        role = "waiting" if row is None else "leader" if leads else "follower"
        sha256 = (
            None
            if node.applications is None
            else hashlib.sha256(node.applications.encode()).hexdigest()
        )
        return STARTING | {
            "applications_sha256": sha256,
            **({"pins_certificates": True} if node.pins_certificates else {}),
            "progress": {"work": "", "idle_ms": IDLE_MS},
            "role": role,
            "term": self.term,
            "leader_id": self.leader_id,
            "draining": node.draining,
            "clients": node.clients,
            "shed_rounds": node.shed_rounds,
            "reason": "" if self.serves(node.pod) else "waits",
            "identity": {
                "state": "member" if node.disk.member_id else "waiting",
                "member_id": node.disk.member_id,
                "cluster_id": node.disk.cluster_id,
                "incarnation": node.disk.incarnation,
                "recovery_epoch": node.disk.recovery_epoch,
            },
            "config_index": self.config_index,
            "config": self._config() if row is not None else [],
            "transferring_to": 0,
            "state": "held" if self.held else "serving",
            "held": self.held,
            "import": self.import_record,
            "disk": {"writes_rejected": "", "warning": "", "lost_files": node.lost_files},
            "memory": {"level": node.memory_level, "reason": ""},
        }

    def _config(self) -> list[dict[str, Any]]:
        return [
            {
                "id": row.id,
                "role": row.role,
                "address": row.address,
                "incarnation": row.incarnation,
                "zone": row.zone,
                "priority": 1,
                "client_address": row.client_address,
            }
            for row in self.rows
        ]

    def members(self, node: Node) -> dict[str, Any]:
        if self.status(node)["role"] != "leader":
            raise Rejected(421, "NOT_LEADER")
        rows = [
            PROGRESS
            | {
                "id": row.id,
                "role": "leader" if row.id == self.leader_id else row.role,
                "address": row.address,
                "incarnation": row.incarnation,
                "zone": row.zone,
                "priority": 1,
                "client_address": row.client_address,
                "caught_up": self.running(row) is not None,
                "active": self.running(row) is not None,
                "restart_blocker": self._restart_blocker(row),
            }
            for row in self.rows
        ]
        response = {
            "leader_id": self.leader_id,
            "term": self.term,
            "config_index": self.config_index,
            "commit_index": 100,
            "is_joint": False,
            "next_id": self.next_id,
            "grant": self.grant,
            "members": rows,
        }
        status = Status.model_validate(self.status(node))
        members = judged(
            read_ensemble(Members.model_validate(response), status), LEADER_NEW_MS
        ).members
        for row, member in zip(rows, members, strict=True):
            row |= {
                "stop": asdict(member.stop),
                "stop_with_new_files": asdict(member.stop_with_new_files),
                "removal": asdict(member.removal),
            }
        return response

    def _restart_blocker(self, row: Row) -> str:
        node = self.running(row)
        return node.restart_blocker if node else ""

    def change(self, what: str, index: int, operation: str, body: dict[str, Any]) -> None:
        """Change the membership if the config index matches. Repeating an operation ID has no effect."""
        request_key = f"{what} {json.dumps(body, sort_keys=True)}"
        if self.operations.setdefault(operation, request_key) != request_key:
            raise Rejected(409, "OPERATION_ID_REUSED")
        if operation in self.done:
            return
        if index != self.config_index:
            del self.operations[operation]
            raise Rejected(412, "CONFIG_INDEX_STALE")
        getattr(self, f"_{what}")(body)
        if self.grant and self.grant["member_id"] not in {row.id for row in self.rows}:
            self.grant = None
        self.config_index += 1
        self.done.append(operation)

    def _add(self, body: dict[str, Any]) -> None:
        node = next(n for n in self.nodes.values() if n.address == body["address"])
        assert node.disk.incarnation == body["incarnation"]
        node.disk.member_id, node.disk.cluster_id = self.next_id, self.cluster_id
        new = Row(self.next_id, node.address, node.disk.incarnation, "learner", body["zone"])
        self.rows.append(new)
        self.next_id += 1

    def _promote(self, body: dict[str, Any]) -> None:
        self.row(body["id"]).role = "voter"

    def _remove(self, body: dict[str, Any]) -> None:
        self.rows.remove(self.row(body["id"]))

    def _replace(self, body: dict[str, Any]) -> None:
        self.rows.remove(self.row(body["old"]))
        self.row(body["new"]).role = "voter"

    def _grant(self, body: dict[str, Any]) -> None:
        if self._restart_blocker(self.row(body["id"])) and not (
            body["removal"] or body["new_files"]
        ):
            raise Rejected(409, "DISRUPTION_REFUSED")
        self.grant = {"member_id": body["id"], "holder": body["holder"], "granted_ms": 1}

    def _revoke(self, _body: dict[str, Any]) -> None:
        self.grant = None

    def _update(self, body: dict[str, Any]) -> None:
        row = self.row(body["id"])
        row.address = body.get("address", row.address)
        row.zone = body.get("zone", row.zone)
        row.client_address = body.get("client_address", row.client_address)

    def row(self, member: int) -> Row:
        found = next((row for row in self.rows if row.id == member), None)
        if found is None:
            raise Rejected(404, "UNKNOWN_MEMBER")
        return found

    def shed(self, node: Node, count: int, number: int, imbalance: int) -> None:
        """Move `count` clients to the least loaded node.

        `number` is the rebalancing round. The request is ignored unless it is for this node's next round.
        """
        if number == len(node.shed_rounds) + 1:
            done = {"number": number, "age_ms": 0, "shed": count, "imbalance": imbalance}
            node.shed_rounds.append(done)
            node.clients -= count
            min(self.nodes.values(), key=lambda other: other.clients).clients += count

    def transfer(self, leaving: int, to: int) -> None:
        if leaving == self.leader_id:
            self.leader_id, self.term = to or self.leader_id, self.term + 1


class KeeperServers:
    """HTTPS servers for the running nodes, using the certificate that the operator issued."""

    def __init__(self, keepers: Keepers, directory: Path) -> None:
        self.keepers = keepers
        self._directory = directory
        self._runners: dict[str, web.AppRunner] = {}

    async def start(
        self, ip: str, node: Node, certificate: dict[str, str], port: int = ADMIN_PORT
    ) -> None:
        """Start a node's admin API server."""
        self.keepers.apply_recovery(node)
        pair = self._directory / "pair.pem"
        pair.write_text(certificate["tls.crt"] + certificate["tls.key"])
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(pair)
        app = web.Application()
        app.router.add_route("*", "/v1/{path:.*}", self._handler(node))
        runner = web.AppRunner(app, shutdown_timeout=0.1)
        await runner.setup()
        await web.TCPSite(runner, ip, port, ssl_context=context, reuse_address=True).start()
        self._runners[node.pod] = runner
        self.keepers.nodes[node.pod] = node

    def endpoint(self, pod: str) -> str:
        host, port = self._runners[pod].addresses[0][:2]
        return f"{host}:{port}"

    async def stop(self, pod: str) -> None:
        """Stop a node's admin API server, if it is running."""
        self.keepers.nodes.pop(pod, None)
        runner = self._runners.pop(pod, None)
        if runner is not None:
            await runner.cleanup()

    async def stop_all(self) -> None:
        for pod in list(self._runners):
            await self.stop(pod)

    def _handler(self, node: Node) -> Callable[[web.Request], Awaitable[web.Response]]:
        async def handle(request: web.Request) -> web.Response:
            text = await request.text()
            body = json.loads(text) if text else {}
            body.pop("timeout_ms", None)
            try:
                if node.is_silent:
                    raise Rejected(503, "UNAVAILABLE")
                if request.headers.get("Authorization") != f"Bearer {self.keepers.token}":
                    raise Rejected(401, "UNAUTHENTICATED")
                return web.json_response(self._respond(request, node, body))
            except Rejected as rejection:
                error = {"code": rejection.code, "message": rejection.code, "hint": ""}
                return web.json_response({"error": error}, status=rejection.status)

        return handle

    def _respond(self, request: web.Request, node: Node, body: dict[str, Any]) -> dict[str, Any]:
        keepers = self.keepers
        index = int(request.headers.get("If-Config-Index", 0))
        operation = request.headers.get("Op-Id", "")
        match request.method, request.path.split("/")[2:]:
            case "GET", ["status"]:
                return keepers.status(node)
            case "GET", ["members"]:
                return keepers.members(node)
            case "POST", ["members"]:
                keepers.change("add", index, operation, body)
            case "POST", ["members", "replace"]:
                keepers.change("replace", index, operation, body)
            case "POST", ["members", number, "promote"]:
                keepers.change("promote", index, operation, {"id": int(number)})
            case "DELETE", ["members", number]:
                keepers.change("remove", index, operation, {"id": int(number)})
            case "PATCH", ["members", number]:
                keepers.change("update", index, operation, {"id": int(number), **body})
            case ("PUT" | "DELETE") as method, ["members", number, "grant"]:
                what = "grant" if method == "PUT" else "revoke"
                keepers.change(what, index, operation, {"id": int(number), **body})
            case "POST", ["leader", "transfer"]:
                keepers.transfer(body["from"], body["to"])
            case ("POST" | "DELETE") as method, ["drain"]:
                node.draining = method == "POST"
            case "POST", ["shed"]:
                keepers.shed(node, body["count"], body["round"], body["imbalance"])
            case _:
                raise Rejected(404, "NOT_FOUND")
        return {"changed": True}
