"""`.ci/run` runs every stage, and fails if any of them does."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.checkout import ROOT
from tests.support.messages import assert_mentions

FAKE_SCRIPT = """
echo "$0 $* $NAMESPACE" >> calls
case "$*" in *--all*) ;; *) echo "Deferred 100 tests." ;; esac
case "$0 $*" in $FAILING) exit 1 ;; esac
"""
FAKE_UNSHARE = 'export NAMESPACE="$1"; shift; exec "$@"'
STAGES = "beyond-the-core checks core folders-on-xfs product-on-btrfs slices windows"


def run_with_fakes(folder: Path, failing: str, *options: str) -> tuple[int, list[str], list[str]]:
    """Return the exit code, the output and the calls. Calls that match a pattern fail."""
    fakes = {f"scripts/{name}": FAKE_SCRIPT for name in ("install-all", "check", "test", "try")}
    fakes |= {f"bin/{name}": "" for name in ("mkfs.btrfs", "mkfs.xfs", "mount", "ip")}
    fakes["bin/unshare"] = FAKE_UNSHARE
    for name in ("scripts", "bin", ".ci", ".venv"):
        (folder / name).mkdir()
    for name, script in fakes.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}")
        (folder / name).chmod(0o755)
    done = subprocess.run(
        [shutil.copy(ROOT / ".ci/run", folder / ".ci"), *options],
        env=os.environ | {"FAILING": failing, "PATH": f"{folder}/bin:{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        check=False,
    )
    (folder / "calls").touch()
    calls = (folder / "calls").read_text().splitlines()
    return done.returncode, done.stdout.splitlines(), calls


def test_every_test_run_requires_its_prerequisites(tmp_path: Path) -> None:
    code, _, calls = run_with_fakes(tmp_path, "nothing")
    runs = [call.split() for call in calls if call.startswith("./scripts/test")]
    assert (code, calls[0].strip()) == (0, "./scripts/install-all")
    assert ["--require-prerequisites" in run for run in runs] == [True] * 5


@pytest.mark.parametrize(("options", "selection"), [((), "--landing"), (("--all",), "--all")])
def test_one_stage_is_the_readme_command_and_the_others_use_the_selection(
    tmp_path: Path, options: tuple[str, ...], selection: str
) -> None:
    _, _, calls = run_with_fakes(tmp_path, "nothing", *options)
    runs = [call.split() for call in calls if call.startswith("./scripts/test")]
    without_selection = [run for run in runs if selection not in run]
    assert without_selection == [["./scripts/test", "--require-prerequisites", "--net"]]


def test_the_end_counts_the_deferred_tests_of_the_stages_that_do_not_overlap(
    tmp_path: Path,
) -> None:
    _, output, _ = run_with_fakes(tmp_path, "nothing")
    assert_mentions(output[-2], "300 tests", ".ci/run --all")


def test_an_unknown_option_runs_nothing(tmp_path: Path) -> None:
    assert run_with_fakes(tmp_path, "nothing", "--al") == (2, [], [])


def test_linux_tests_cannot_reach_the_real_network(tmp_path: Path) -> None:
    _, _, calls = run_with_fakes(tmp_path, "nothing")
    online = [call.split() for call in calls if not call.endswith("--net")]
    assert sorted(online) == [
        ["./scripts/check"],
        ["./scripts/install-all"],
        ["./scripts/test", "--require-prerequisites", "--windows", "--landing"],
    ]


@pytest.mark.parametrize(
    ("failing", "named"),
    [("*check*", "checks"), ("*--windows*", "windows"), ("./scripts/[ct]*", STAGES)],
)
def test_all_stages_run_and_the_failed_ones_are_named(
    tmp_path: Path, failing: str, named: str
) -> None:
    code, output, calls = run_with_fakes(tmp_path, failing)
    assert (code, output[-1].partition(": ")[2]) == (1, named)
    assert len(calls) == 1 + len(STAGES.split())
