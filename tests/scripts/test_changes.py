"""A test counts as changed if its own code, or the code in its module that it uses, has."""

from pathlib import Path

import pytest

from tests.support.folders.git import git
from tests.support.plugins.changes import UnknownCommitError, changes_since

MODULE = """
import pytest
from tests.support import old_place

CASES = [1, 2]

def double(number):
    return 2 * number

@pytest.fixture
def four():
    return double(2)

@pytest.fixture(autouse=True)
def _always():
    yield "always"

pytestmark = pytest.mark.timeout(10)

def test_alone():
    assert 1 < 2

def test_with_fixture(four):
    pass

@pytest.mark.parametrize("case", CASES)
async def test_cases(case):
    assert case

@pytest.mark.usefixtures("four")
class TestGroup:
    def test_member(self):
        assert "member"
"""
TESTS = ("test_alone", "test_with_fixture", "test_cases[saved]", "TestGroup::test_member")


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    (tmp_path / "tests/sums").mkdir(parents=True)
    (tmp_path / "tests/sums/test_a.py").write_text(MODULE)
    git(tmp_path, "init")
    git(tmp_path, "add", ".")
    git(tmp_path, "commit", "-m", "first")
    return tmp_path


def changed_tests(clone: Path, module: str = "test_a.py", commit: str = "HEAD") -> list[str]:
    changes = changes_since(commit, clone)
    return [name for name in TESTS if changes.has_test(f"tests/sums/{module}::{name}")]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("1 < 2", "1 < 3", ["test_alone"]),
        ("2 * number", "number + number", ["test_with_fixture", "TestGroup::test_member"]),
        ('"always"', "None", list(TESTS)),
        ("timeout(10)", "timeout(20)", list(TESTS)),
        ("[1, 2]", "[1, 2]\nCASES += [3]", ["test_cases[saved]"]),
        ('"member"', '"other"', ["TestGroup::test_member"]),
        ("1 < 2", "(1 < 2)  # a remark", []),
        ("tests.support", "tests.support.moved", []),
    ],
)
def test_an_edit_changes_the_tests_that_use_the_code(
    clone: Path, old: str, new: str, expected: list[str]
) -> None:
    (clone / "tests/sums/test_a.py").write_text(MODULE.replace(old, new))
    assert changed_tests(clone) == expected


def test_all_tests_of_a_new_module_count_before_and_after_its_commit(clone: Path) -> None:
    (clone / "tests/sums/test_ü b.py").write_text(MODULE)
    assert changed_tests(clone, "test_ü b.py") == list(TESTS)
    git(clone, "add", ".")
    git(clone, "commit", "-m", "second")
    assert changed_tests(clone, "test_ü b.py", "HEAD~") == list(TESTS)
    assert changed_tests(clone, "test_ü b.py") == []


def test_in_a_moved_module_only_the_edited_test_counts(clone: Path) -> None:
    git(clone, "mv", "tests/sums/test_a.py", "tests/sums/test_b.py")
    (clone / "tests/sums/test_b.py").write_text(MODULE.replace("1 < 2", "1 < 3"))
    assert changed_tests(clone, "test_b.py") == ["test_alone"]
    assert changes_since("HEAD", clone).files == {"tests/sums/test_a.py", "tests/sums/test_b.py"}


@pytest.mark.parametrize(
    ("directory", "expected"), [("sums/cases", ["test_cases[saved]"]), ("elsewhere", [])]
)
def test_a_saved_case_changes_the_test_that_is_named_after_it(
    clone: Path, directory: str, expected: list[str]
) -> None:
    (clone / "tests" / directory).mkdir()
    (clone / "tests" / directory / "saved.json").write_text("{}")
    assert changed_tests(clone) == expected


def test_a_deleted_module_is_a_changed_file_without_tests(clone: Path) -> None:
    (clone / "tests/sums/test_a.py").unlink()
    assert changes_since("HEAD", clone).files == {"tests/sums/test_a.py"}
    assert changed_tests(clone) == []


@pytest.mark.parametrize("commit", ["0123456789", "tests", "--stat"])
def test_an_unknown_commit_is_named(clone: Path, commit: str) -> None:
    with pytest.raises(UnknownCommitError, match=commit):
        changes_since(commit, clone)
