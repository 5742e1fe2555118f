"""README.md and CONTRIBUTING.md agree with the scripts and the measurements."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_contributing_names_every_script_and_no_others() -> None:
    named = re.findall(r"\./scripts/([\w-]+)", (ROOT / "CONTRIBUTING.md").read_text())
    assert set(named) == {path.name for path in (ROOT / "scripts").iterdir() if path.is_file()}


def test_the_timings_in_the_readme_are_those_of_the_performance_page() -> None:
    pairs = re.findall(r"\| ([\d.]+), ([\d.]+) ", (ROOT / "README.md").read_text())
    performance = (ROOT / "docs/internals/performance.md").read_text()
    medians = re.findall(r"\| ([\d.]+) \([^)]+\) \| ([\d.]+) \(", performance)
    assert pairs
    assert [pair for pair in pairs if pair not in medians] == []
