"""Tests that the README's figures are those of the recorded benchmark results."""

from tree import ROOT

README = (ROOT / "README.md").read_text()
RESULTS = ROOT / "docs/internals"
MEASUREMENTS = (RESULTS / "measurements.md").read_text()


def section(page: str, title: str, level: str = "##") -> str:
    return page.split(f"\n{level} {title}\n")[1].split(f"\n{level} ", maxsplit=1)[0]


def table(text: str) -> list[dict[str, str]]:
    """Return the rows of the only Markdown table in `text`, keyed by column title."""
    lines = [line.strip("|").split("|") for line in text.splitlines() if line.startswith("|")]
    titles, _, *rows = ([cell.strip() for cell in line] for line in lines)
    return [dict(zip(titles, row, strict=True)) for row in rows]


def recorded(title: str, workload: str, column: str) -> list[str]:
    """Return the figures of RaftKeeper and ZooKeeper, with their unit."""
    figures, current = {}, ""
    for row in table(section((RESULTS / "latency.md").read_text(), title)):
        current = row["workload"] or current
        if current == workload:
            figures[row["system"]] = row[column] + (" ms" if column.endswith(" ms") else "")
    return [figures["RaftKeeper"], figures["ZooKeeper"]]


def recorded_throughput(workload: str) -> list[str]:
    return recorded("Closed loop", f"{workload}, closed loop", "completed/s")


def recorded_median(rate: int) -> list[str]:
    return recorded("Latency against offered load", f"set, {rate:,}/s", "p50 ms")


def recorded_gaps(fault: str) -> list[str]:
    """Return the raw client's gaps on RaftKeeper and ZooKeeper, such as "14 / 26 ms"."""
    rows = table(section(MEASUREMENTS, "Loss of the leader", "###"))
    by_system = {row["system"]: row for row in rows if row["leader fault"].startswith(fault)}
    return [by_system[system]["raw, median / worst"] for system in ("RaftKeeper", "ZooKeeper")]


def recorded_memory() -> list[str]:
    rows = table(section(MEASUREMENTS, "Memory and snapshots", "###"))
    million = {row["Server"]: row for row in rows if row["Znodes"] == "1,000,000"}
    heap = million["ZooKeeper"]["Live heap"].partition(" (")[0]
    return [million["RaftKeeper"]["Resident memory"], f"{heap} of live heap"]


def test_comparison_matches_the_recorded_results() -> None:
    rows = (list(row.values()) for row in table(section(README, "Compared with ZooKeeper")))
    assert {label: figures for label, *figures in rows} == {
        "Writes per second, from 30 clients": recorded_throughput("set"),
        "Mixed requests per second": recorded_throughput("mixed"),
        "Median latency at 5,000 writes per second": recorded_median(5_000),
        "Median latency at 200 writes per second": recorded_median(200),
        "Failover of a killed leader, median / worst": recorded_gaps("killed"),
        "Failover of a frozen leader, median / worst": recorded_gaps("frozen"),
        "Memory for a million znodes, on one server": recorded_memory(),
    }
