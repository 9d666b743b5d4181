"""A model of an autoscaler that deletes empty nodes. It reads no status, and knows nothing about volumes."""

from collections.abc import Iterable

from tests.model.kubernetes import ModelKubernetes

EMPTY_MS = 20_000
"""How long a node may be empty. Real autoscalers wait between no time and ten minutes."""


class Autoscaler:
    """Scales one group of nodes down."""

    def __init__(self, nodes: Iterable[str] = ()) -> None:
        self._nodes = sorted(nodes)
        self._empty_since_ms: dict[str, int] = {}

    def scale_down(self, kube: ModelKubernetes, now_ms: int) -> list[str]:
        """Delete the nodes that have had no pod for `EMPTY_MS`, with their local volumes, and return their names."""
        assert kube.pool is not None
        used = {pod.node for pod in kube.pods.values()}
        empty = [node for node in self._nodes if node in kube.pool.nodes and node not in used]
        self._empty_since_ms = {node: self._empty_since_ms.get(node, now_ms) for node in empty}
        due = [node for node in empty if now_ms - self._empty_since_ms[node] >= EMPTY_MS]
        for node in due:
            kube.remove_node(node, now_ms)
        return due
