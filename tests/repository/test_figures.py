"""Tests that the README's figures are those of the recorded benchmark results."""

import re

from tree import ROOT

README = (ROOT / "README.md").read_text()
RESULTS = ROOT / "docs/internals"
MEASUREMENTS = (RESULTS / "measurements.md").read_text()

THROUGHPUT, MEDIAN, P99 = "completed/s", "p50 ms", "p99 ms"
OPEN, CLOSED = "Latency against offered load", "Closed loop"
CLOUD, SERIAL, XFS = "Cloud volume with ext4", "Serial disk with ext4", "Cloud volume with XFS"
SNAPSHOTS = "Large tree with snapshots"

SOURCES = {
    "Sets per second, with 30 clients at full speed": (CLOSED, "set, closed loop", THROUGHPUT),
    "The same, on a 2 ms ext4 volume": (CLOUD, "set, closed loop", THROUGHPUT),
    "The same, if it serves one request at a time": (SERIAL, "set, closed loop", THROUGHPUT),
    "The same, on a 1 ms XFS volume": (XFS, "set, closed loop", THROUGHPUT),
    "Sets per second with a million znodes, including snapshots": (
        SNAPSHOTS,
        "set, closed loop",
        THROUGHPUT,
    ),
    "The slowest of those sets": (SNAPSHOTS, "set, closed loop", "max ms"),
    "Mixed requests per second": (CLOSED, "mixed, closed loop", THROUGHPUT),
    "Inserts per second in a workload modeled on ClickHouse": (
        "ClickHouse workload",
        "clickhouse, closed loop",
        THROUGHPUT,
    ),
    "Median write latency at 200 sets per second": (OPEN, "set, 200/s", MEDIAN),
    "The same, 99th percentile": (OPEN, "set, 200/s", P99),
    "Median at 2,000 sets per second": (OPEN, "set, 2,000/s", MEDIAN),
    "At 5,000 sets per second": (OPEN, "set, 5,000/s", MEDIAN),
    "At 2,000 sets per second, on a 2 ms ext4 volume": (CLOUD, "set, 2,000/s", MEDIAN),
    "The same, with one request at a time": (SERIAL, "set, 2,000/s", MEDIAN),
    "At 2,000 sets per second, on a 1 ms XFS volume": (XFS, "set, 2,000/s", MEDIAN),
    "At a follower, with an 80 ms round trip between members": (
        "Members in different regions",
        "80 ms RTT, follower, set, 200/s",
        MEDIAN,
    ),
}
"""For each row of the README's table: the section, workload and column of latency.md."""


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


def recorded_gaps() -> dict[tuple[str, str], str]:
    """Return the raw client's gaps, such as "14 / 26 ms", keyed by fault ("killed") and system."""
    rows = table(section(MEASUREMENTS, "Loss of the leader", "###"))
    return {
        (row["leader fault"].split()[0], row["system"]): row["raw, median / worst"] for row in rows
    }


def assert_stated(*phrases: str) -> None:
    """Check that the README contains the phrases, ignoring line breaks and the markup of links."""
    prose = " ".join(re.sub(r"\[([^]]*)]\([^)]*\)", r"\1", README).split())
    assert [phrase for phrase in phrases if phrase not in prose] == []


def to_number(figure: str) -> float:
    return float(figure.split(maxsplit=1)[0].replace(",", ""))


def test_performance_table_matches_the_latency_page() -> None:
    rows = (list(row.values()) for row in table(section(README, "Performance")))
    published = {label: figures for label, *figures in rows}
    assert published == {label: recorded(*source) for label, source in SOURCES.items()}


def test_failover_table_has_every_result_of_the_failover_page() -> None:
    published = {}
    for row in table(section(README, "Failover")):
        (_, label), *cells = row.items()
        fault = label.removeprefix("The leader is ")
        published |= {(fault, system): gap for system, gap in cells if gap != "not measured"}
    assert published == recorded_gaps()


def test_failover_summary_has_the_medians_of_the_failover_page() -> None:
    median = {key: f"{to_number(gap):,.0f} ms" for key, gap in recorded_gaps().items()}
    assert_stated(
        f"{median['killed', 'RaftKeeper']} after the leader is killed",
        f"{median['frozen', 'RaftKeeper']} if it hangs",
        f"ZooKeeper took {median['killed', 'ZooKeeper']} and {median['frozen', 'ZooKeeper']}",
    )


def test_downtime_is_the_worst_total_of_the_availability_budget() -> None:
    budget = section(MEASUREMENTS, "Availability budget")
    (totals,) = re.findall(r"^\| \*\*Total\*\*.*", budget, re.MULTILINE)
    worst_s = max(map(int, re.findall(r"(\d+) s", totals)))
    assert_stated(f"up to {worst_s} seconds, and five nines allow 315")


def test_throughput_range_covers_the_closed_loop_rows_on_a_local_disk() -> None:
    pairs = (
        map(to_number, recorded(*source))
        for source in SOURCES.values()
        if source[2] == THROUGHPUT and source[0] not in {CLOUD, SERIAL, XFS}
    )
    ratios = [ours / theirs for ours, theirs in pairs]
    assert_stated(f"{min(ratios):.1f} to {max(ratios):.1f} times as many requests")


def test_memory_matches_the_large_trees_page() -> None:
    rows = table(section(MEASUREMENTS, "Memory and snapshots", "###"))
    million = {row["Server"]: row for row in rows if row["Znodes"] == "1,000,000"}
    ours, theirs = million["RaftKeeper"]["Resident memory"], million["ZooKeeper"]["Live heap"]
    assert_stated(f"a million znodes in {ours}", f"{theirs.partition(' (')[0]} of live heap")


def test_failover_with_many_clients_matches_its_page() -> None:
    rows = table(section(MEASUREMENTS, "Failover with many clients"))
    results = {row["measurement"]: row["result"] for row in rows}
    assert results["sessions lost"] == "0"
    assert_stated(
        f"With {round(to_number(results['sessions']), -3):,.0f} clients",
        f"reconnected within {results['time until those clients had reconnected']}",
    )
