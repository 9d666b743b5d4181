"""Tests that the reports between members stay as every release sends them."""

from raftkeeper.protocol import member_reports as reports


def test_codes_are_frozen() -> None:
    codes = {name: value for name, value in vars(reports).items() if name.isupper()}
    for name in ("HAS_LOST_FILES", "_SENTENCES"):
        del codes[name]
    assert codes == {
        "STALLED_DISK": "a disk write is stalled",
        "SLOW_DISK": "its disk is much slower than the other voters' disks",
        "DRAINED": "it is being drained",
        "UNLINKED": "it has no link to another voter",
        "CATCHING_UP": "it is catching up",
        "LOST_FILES": "has lost files from its data directory, and must not be restarted",
    }
    assert reports.report_catch_up("Loading (5%)") == "it is catching up: Loading (5%)"


def test_progress_and_unknown_reports_reach_people_unchanged() -> None:
    assert reports.describe(reports.report_catch_up("Loading (5%)")).endswith(": Loading (5%)")
    assert reports.describe("it is shutting down") == "it is shutting down"
    assert reports.catch_up_progress(reports.DRAINED) == ""
