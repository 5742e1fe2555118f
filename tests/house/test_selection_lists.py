"""The lists of `tests.support.plugins.selection` are complete, and its limits hold."""

import pytest

from tests.support.checkout import ROOT
from tests.support.folders.git import git
from tests.support.plugins import module_times, selection
from tests.support.plugins.quick import TESTS

MAX_CORE_SECONDS = 12 * 60
MAX_COMMITS_PER_LANDING = 80
ADVICE = "write the landed commit and the next share into .ci/rotation; see CONTRIBUTING.md"


def test_every_listed_path_exists() -> None:
    tests = (*selection.NEVER_CHEAP, *selection.CORE, *selection.LANDING)
    paths = [TESTS / name for name in (*tests, *selection.OTHER_DIRECTORIES.values())]
    paths += [ROOT / name for name in selection.OTHER_DIRECTORIES]
    assert [path for path in paths if not path.exists()] == []


def test_every_wine_module_has_a_share_or_runs_at_every_landing() -> None:
    modules = {f"windows/{path.name}" for path in (TESTS / "windows").glob("test_*.py")}
    assert modules.difference(selection.LANDING) == set(selection.WINE_SHARES)
    assert set(selection.WINE_SHARES.values()) == set(range(selection.SHARES))


def test_the_modules_of_the_core_take_less_than_twelve_processor_minutes() -> None:
    records = module_times.read_records()
    core = [times.processor for name, times in records.items() if selection.is_core_module(name)]
    assert core
    assert sum(core) < MAX_CORE_SECONDS, "thin the tests, or lower selection.CHEAP_SECONDS"


def test_the_rotation_was_advanced_after_the_last_landing() -> None:
    if git(ROOT, "rev-parse --is-shallow-repository").strip() == "true":
        pytest.skip("does not apply: a shallow clone lacks the commits to count")
    landed, share = selection.read_rotation()
    commits = int(git(ROOT, "rev-list --count", f"{landed}..HEAD"))
    assert commits <= MAX_COMMITS_PER_LANDING, ADVICE
    if git(ROOT, "ls-tree", landed, ".ci/rotation"):
        _, landed_share = git(ROOT, "show", f"{landed}:.ci/rotation").split()
        assert share == (int(landed_share) + 1) % selection.SHARES, ADVICE
