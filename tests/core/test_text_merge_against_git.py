"""Outside notes, aeorsync merges only what git merges. In notes, it keeps every edit."""

import shutil
from collections import Counter
from pathlib import Path

import pytest

from tools.merge_comparison import (
    NOTE,
    PROGRAM,
    Case,
    Outcome,
    classify,
    compare,
    generate_case,
    keeps_edits,
)

pytestmark = pytest.mark.skipif(shutil.which("git") is None, reason="needs git")


@pytest.mark.parametrize(("path", "ratio"), [(PROGRAM, 6), (NOTE, 10)])
@pytest.mark.starts_process
def test_every_merge_is_that_of_git_or_keeps_the_edits_of_a_note(
    tmp_path: Path, path: str, ratio: int
) -> None:
    outcomes = compare(range(600), path, tmp_path)
    wrong = [seed for seed, one in outcomes.items() if one is Outcome.WRONG]
    assert {seed: generate_case(seed) for seed in wrong} == {}
    counts = Counter(outcomes.values())
    # Refusing everything would agree with git, too.
    assert counts[Outcome.EQUAL] > ratio * counts[Outcome.ONLY_GIT]
    assert counts[Outcome.NEITHER] > 50


@pytest.mark.starts_process
def test_an_edit_among_the_braces_between_two_rewritten_functions_is_refused(tmp_path: Path):
    bodies = (b"".join(b"f%d_%d\n" % (number, at) for at in range(10)) for number in range(40))
    base = b"".join(b"{\n%b}\n\n" % body for body in bodies)
    left = base.replace(b"f3_", b"g3_").replace(b"f4_", b"g4_")
    right = base.replace(b"f3_9\n}\n", b"f3_9\n}\nnew\n")
    # Newer versions of git pair the braces.
    assert classify(Case(base, left, right), PROGRAM, tmp_path) in {
        Outcome.NEITHER,
        Outcome.ONLY_GIT,
    }


@pytest.mark.parametrize(
    ("left", "right", "merged", "is_right"),
    [
        ("Abc", "aBc", "ABc", True),
        ("abcX", "abcY", "abcXY", True),
        ("Abc", "aBc", "Abc", False),  # an edit is lost
        ("Abc", "abC", "CbA", False),  # edits are misplaced
        ("aXbc", "aXbc", "aXXbc", False),  # one insertion is applied twice
        ("aXbc", "abC", "aXXbC", False),  # a new line is repeated
        ("Abc", "abC", "AbbC", False),  # an unchanged line is repeated
        ("aXYbc", "abC", "aYXbC", False),  # new lines are reordered
        ("ac", "abcX", "abcX", False),  # a removed line is back
        ("Abc", "abC", "AC", False),  # an unchanged line is lost
        ("Abc", "abC", "AbCZ", False),  # a line is invented
    ],
)
def test_the_check_of_notes_finds_a_wrong_merge(left, right, merged, is_right) -> None:
    *texts, result = (
        "\n".join([*letters, ""]).encode() for letters in ("abc", left, right, merged)
    )
    assert keeps_edits(Case(*texts), result) is is_right
