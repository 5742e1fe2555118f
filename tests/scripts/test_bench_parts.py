"""The statistics and reports that the benchmark script derives from its measurements."""

import json
import math
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.benchmarks import (
    arithmetic,
    comparison_tables,
    machine_limits,
    measuring,
    mount,
    recording,
)
from tests.support.mounted import skip_without_fuse


def figure(value: float, unit: str = "s", spread: tuple[float, float] | None = None) -> Any:
    row = {"name": "copying", "value": value, "unit": unit, "target": "", "met": True}
    return row | ({"spread": list(spread)} if spread else {})


def verdict(old: Any, new: Any) -> str:
    (change,) = arithmetic.changes([old], [new])
    return str(change.verdict)


def test_a_percentile_is_one_of_the_values() -> None:
    values = [5.0, 1.0, 3.0, 2.0, 4.0]
    assert arithmetic.percentile(values, 0.5) == 3.0
    assert arithmetic.percentile(values, 0.99) == 5.0
    assert arithmetic.percentile(values, 0.0) == 1.0
    assert arithmetic.percentile([7.0], 0.5) == 7.0
    assert arithmetic.percentile(range(1, 101), 0.99) == 99


def test_tools_are_compared_round_by_round() -> None:
    found = arithmetic.ratio({0: 1.0, 1: 4.0, 2: 3.0}, {0: 2.0, 1: 4.0, 2: 2.0})
    assert (found.median, found.low, found.high, found.rounds) == (1.0, 0.5, 1.5, 3)


def test_round_without_a_counterpart_is_compared_with_the_other_tools_median() -> None:
    found = arithmetic.ratio({0: 1.0, 1: 2.0, 2: 4.0}, {0: 4.0})
    assert (found.median, found.low, found.high, found.rounds) == (0.5, 0.25, 1.0, 1)


def test_the_best_peer_is_the_one_with_the_least_median() -> None:
    row = {"a": {0: 1.0, 1: 9.0, 2: 9.0}, "b": {0: 5.0, 1: 5.0}, "ours": {0: 0.1}, "none": {}}
    assert arithmetic.best(row, ("a", "b", "none", "absent")) == "b"
    assert arithmetic.best(row, ("none",)) is None


@pytest.mark.parametrize("power", [0.0, 0.5, 1.0, 2.0])
def test_exponent_of_a_power_law_is_estimated(power: float) -> None:
    points = [(size, 3.0 * size**power) for size in (1e4, 1e5, 1e6)]
    assert arithmetic.exponent(points) == pytest.approx(power)


def test_logarithmic_growth_has_an_exponent_near_zero() -> None:
    assert 0 < arithmetic.exponent([(10.0**n, math.log(10.0**n)) for n in (4, 5, 6)]) < 0.1


@pytest.mark.parametrize("points", [[], [(1.0, 2.0)], [(5.0, 1.0), (5.0, 2.0)], [(1, 0), (2, 1)]])
def test_exponent_is_none_for_insufficient_data(points: list[tuple[float, float]]) -> None:
    assert arithmetic.exponent(points) is None


def test_regression_must_exceed_the_spread_of_both_runs() -> None:
    old = figure(1.0, spread=(0.9, 1.2))
    assert verdict(old, figure(1.5, spread=(1.3, 1.6))) == "worse"
    assert verdict(old, figure(1.1, spread=(0.8, 1.6))) == ""
    assert verdict(old, figure(1.5, spread=(0.9, 1.6))) == ""
    assert verdict(old, figure(0.5, spread=(0.4, 0.6))) == "better"


def test_lower_rate_is_worse() -> None:
    old = figure(100, "1/s", (90, 110))
    assert verdict(old, figure(50, "1/s", (45, 55))) == "worse"
    assert verdict(old, figure(200, "1/s", (190, 210))) == "better"


def test_lower_ratio_is_worse_if_its_target_is_a_minimum() -> None:
    def ratio(value):
        return figure(value, "x") | {"target": ">= 0.85"}

    assert verdict(ratio(0.8), ratio(0.4)) == "worse"
    assert verdict(ratio(0.4), ratio(0.8)) == "better"


def test_single_measurement_is_compared_with_a_tolerance() -> None:
    assert verdict(figure(1.0), figure(1.2)) == ""
    assert verdict(figure(1.0), figure(2.0)) == "worse"


def test_change_is_reported_in_percent_and_new_metrics_are_omitted() -> None:
    other = figure(1.0) | {"name": "another"}
    (change,) = arithmetic.changes([figure(2.0)], [other, figure(3.0)])
    assert (change.name, change.percent) == ("copying", 50.0)
    (nothing_before,) = arithmetic.changes([figure(0)], [figure(3.0)])
    assert nothing_before.percent == 0.0


def work(value: float) -> dict[str, Any]:
    yardstick = {"load": 0.5, "loop_ns": 50.0, "cp_1gib_s": 1.0}
    made = recording.entry({"cores": 2, "python": "3.11.7"}, yardstick, yardstick)
    return dict(made | {"rows": [figure(value)], "tables": ["| a |"]})


def test_recording_a_workload_keeps_the_other_workloads(tmp_path: Path) -> None:
    record = tmp_path / "benchmarks/record.json"
    assert recording.read(record) == {}
    recording.write({"one": work(1.0), "two": work(2.0)}, record)
    recording.write({"two": work(3.0)}, record)
    found = recording.read(record)
    assert found["one"]["rows"][0]["value"] == 1.0
    assert found["two"]["rows"][0]["value"] == 3.0
    assert json.loads(record.read_text())["works"].keys() == {"one", "two"}


def test_unrecorded_workload_is_not_compared() -> None:
    assert recording.compare({"one": work(1.0)}, {"two": work(1.0)}) is None
    assert recording.compare({"one": work(1.0)}, {"one": work(2.0)}).row_count == 4


def test_tables_are_filled_in_between_their_marks_and_nowhere_else() -> None:
    page = "before\n<!-- measured: one -->\nold\n<!-- end -->\nafter\n"
    filled = recording.fill(page, {"one": work(1.0), "two": work(2.0)})
    assert "old" not in filled
    assert filled.startswith("before\n<!-- measured: one -->\n")
    assert filled.endswith("| a |\n<!-- end -->\nafter\n")
    assert recording.fill(filled, {"one": work(1.0)}) == filled
    assert recording.fill("no marks", {"one": work(1.0)}) == "no marks"


def test_unrecorded_workload_leaves_the_page_unchanged() -> None:
    page = "<!-- measured: one two -->\nold\n<!-- end -->\n"
    assert recording.fill(page, {"three": work(1.0)}) == page


def test_workloads_under_one_marker_share_a_table() -> None:
    page = "<!-- measured: one two-x -->\n<!-- end --> <!-- measured: one -->\n<!-- end -->"
    filled = recording.fill(page, {"one": work(1.0), "two-x": work(2.0)})
    assert filled.count("| copying |") == 2
    assert filled.count("| a |") == 1


def test_busy_machine_is_reported() -> None:
    busy = work(1.0)
    assert "busy" not in recording.told(busy)
    busy["before"] = busy["before"] | {"load": 5.0}
    assert "busy" in recording.told(busy)


def samples(**tools: list[float]) -> dict[str, dict[int, float]]:
    return {name: dict(enumerate(took)) for name, took in tools.items()}


def test_row_is_judged_by_its_target_ratios() -> None:
    rows = {"big": samples(rsync=[2, 2], syncthing=[4, 4], nodes=[1.9, 2.0], folder=[3.0, 3.0])}
    table = comparison_tables.ratios_table(rows).splitlines()
    (nodes,) = [line for line in table if "first time: nodes" in line]
    (folder,) = [line for line in table if "first time: folder" in line]
    assert nodes.endswith("| met |")
    assert folder.endswith("| **missed** |")
    assert "0.97 (0.95 to 1.00) rsync" in nodes


def test_the_small_write_is_judged_by_its_time() -> None:
    rows = {"write": samples(syncthing=[0.2], nodes=[0.004, 0.006, 0.02])}
    (line,) = [row for row in comparison_tables.ratios_table(rows).splitlines() if "nodes" in row]
    assert "≤ 10 ms" in line
    assert line.endswith("| met |")


def test_a_tool_that_was_not_measured_is_a_dash() -> None:
    rows = {"one": samples(rsync=[0.3, 0.2]), "noop": samples(nodes=[0.01])}
    lines = comparison_tables.times_table(rows).splitlines()
    assert lines[2].split(" | ")[1:] == ["0.0100 (once)", "- |"]
    assert lines[3].split(" | ")[1:] == ["-", "0.25 (0.20 to 0.30) |"]


def test_scaled_down_run_is_not_recorded() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "tests.benchmarks.command", "stages", "--scale", "0.1", "--record"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 2
    assert "not recorded" in done.stderr


def test_lower_bounds_are_computed_from_machine_measurements() -> None:
    rates = ("loopback TCP, one connection", "BLAKE3, one core", "FastCDC, one core")
    values = dict.fromkeys(
        (*rates, "cp within the disk cache", "read from the disk cache"), 1000.0
    )
    values |= {"cp and sync": 400.0}
    values |= {"starting Python": 20.0, "an empty exchange, asyncio both ends": 100.0}
    values |= {"fdatasync of 4 KiB, median": 1.0, "scandir and stat of a file": 2.0}
    each = ("open, read, close", "a row in SQLite, in a batch", "making a file of 1 KiB (Python)")
    rows = machine_limits.floors(values | dict.fromkeys(each, 10.0))
    found = {name: seconds for name, seconds, _ in rows}
    assert found["1 GiB, durable"] == "2.684 s"
    assert found["1 GiB, node to node"] == "2.147 s"
    assert found["nothing changed in 10 000 files"] == "0.040 s"
    assert found["small write, readable on the peer"] == "0.001 s"


def test_mount_benchmarks_run_with_little_data(tmp_path: Path) -> None:
    skip_without_fuse()
    figures = measuring.Figures(measuring.Wanted(rounds=1))
    measuring.set_scale(0.001)
    try:
        for work in mount.MOUNT_WORKS.values():
            work(tmp_path, figures)
    finally:
        measuring.set_scale(1)
    comparison, million = figures.tables
    assert "64 KiB from the middle" in comparison
    assert "remount" in million
