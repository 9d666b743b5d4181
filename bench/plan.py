"""Benchmark plans: the workloads to run and their durations."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import product

CONNECTIONS = (1, 10, 30, 300)
DEPTHS = (1, 16)
VALUE_BYTES = (100, 1024)
OPERATIONS = ("get", "set", "create", "mixed")


@dataclass(frozen=True, slots=True)
class Cell:
    """One benchmark workload: an operation mix, a connection count, a pipeline depth and a value size."""

    op: str
    connections: int
    depth: int
    value_bytes: int

    @property
    def title(self) -> str:
        return f"{self.op} {self.connections}x{self.depth} {self.value_bytes} B"


@dataclass(frozen=True, slots=True)
class Plan:
    """The workloads and durations of one benchmark run."""

    name: str
    cells: tuple[Cell, ...]
    """Workloads for standalone servers."""
    ensemble_cells: tuple[Cell, ...]
    """Workloads for three-member ensembles."""
    turns: int
    """Number of measurements of each workload on each server. The median is reported."""
    warm_up_s: float
    measured_s: float
    server_warm_up_s: float
    """How long each server is loaded before the first measurement, so that the JVM's JIT compiler warms up."""
    million_znodes: int
    idle_sessions: int
    idle_s: float


def plan_quick() -> Plan:
    """Return the plan for a two-minute smoke test. Its results are too noisy to publish."""
    cells = tuple(Cell(op, 30, depth, 100) for op, depth in product(OPERATIONS, DEPTHS))
    return Plan(
        name="quick",
        cells=cells,
        ensemble_cells=tuple(Cell(op, 30, 1, 100) for op in OPERATIONS),
        turns=1,
        warm_up_s=0.5,
        measured_s=1.0,
        server_warm_up_s=3.0,
        million_znodes=100_000,
        idle_sessions=1_000,
        idle_s=10.0,
    )


def plan_default() -> Plan:
    """Return the default plan, which takes 15 minutes.

    It runs every workload with 100-byte values, and repeats the 30-connection workloads with 1 KiB
    values.
    """
    small = [
        Cell(op, connections, depth, 100)
        for op, connections, depth in product(OPERATIONS, CONNECTIONS, DEPTHS)
    ]
    large = [Cell(op, 30, depth, 1024) for op, depth in product(OPERATIONS, DEPTHS)]
    return Plan(
        name="default",
        cells=tuple(small + large),
        ensemble_cells=tuple(
            Cell(op, connections, 1, 100) for op, connections in product(OPERATIONS, CONNECTIONS)
        ),
        turns=3,
        warm_up_s=0.5,
        measured_s=1.5,
        server_warm_up_s=60.0,
        million_znodes=1_000_000,
        idle_sessions=10_000,
        idle_s=30.0,
    )


def plan_all() -> Plan:
    """Return the plan with every workload and longer measurements, which takes about an hour."""
    cells = tuple(
        Cell(op, connections, depth, value_bytes)
        for value_bytes, op, connections, depth in product(
            VALUE_BYTES, OPERATIONS, CONNECTIONS, DEPTHS
        )
    )
    return Plan(
        name="all",
        cells=cells,
        ensemble_cells=tuple(cell for cell in cells if cell.value_bytes == VALUE_BYTES[0]),
        turns=5,
        warm_up_s=1.0,
        measured_s=3.0,
        server_warm_up_s=60.0,
        million_znodes=1_000_000,
        idle_sessions=10_000,
        idle_s=60.0,
    )
