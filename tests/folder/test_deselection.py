"""Editing a file while its folder is deselected causes a conflict only if someone else did too."""

import pytest
from msgspec.structs import replace

from aeorsync.device.folder.local_checks.new_patterns import record_patterns
from aeorsync.device.folder.upload.push import _Push
from tests.folder.scenarios import (
    NO_DELETE_LIMIT,
    Person,
    are_equal,
    create_and_sync,
    sync,
    sync_with_failure,
)

DESELECTED = replace(NO_DELETE_LIMIT, exclude=("/d/",))


@pytest.mark.parametrize("how", ["synced", "paused", "interrupted"])
def test_an_edit_in_a_deselected_folder_does_not_conflict_with_its_own_author(
    a: Person, b: Person, how: str
) -> None:
    create_and_sync(a, b, "d/mine", "d/theirs", "d/both", "d/removed", "d/same", "other")
    if how == "paused":
        record_patterns(a.ledger, (), DESELECTED.exclude)
    else:
        a.sync(DESELECTED)
    a.write("d/mine", "mine by a")
    a.write("d/both", "both by a")
    a.delete("d/removed")
    b.write("d/theirs", "theirs by b")
    b.write("d/both", "both by b")
    b.sync()
    if how != "paused":
        assert a.sync(DESELECTED).uploaded == 0
    if how == "interrupted":
        sync_with_failure(a, _Push, "run")
    sync(a, b)
    assert are_equal(a, b)
    expected = [
        "both by a",
        "both by b",
        "d/removed",
        "d/same",
        "mine by a",
        "other",
        "theirs by b",
    ]
    assert b.all_contents == expected
    assert [name.partition(" (")[0] for name in b.copies] == ["d/both"]


def test_a_new_file_in_a_deselected_folder_that_was_removed_replaces_nothing(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "d/film", "other")
    a.sync(DESELECTED)
    a.delete("d")
    a.sync(DESELECTED)
    a.write("d/film", "another film")
    sync(a, b)
    assert a.all_contents == b.all_contents == ["another film", "d/film", "other"]


@pytest.mark.parametrize("how", ["synced", "paused"])
def test_a_file_that_was_deleted_twice_does_not_return_when_its_folder_is_selected_again(
    a: Person, b: Person, how: str
) -> None:
    create_and_sync(a, b, "d/notes", "d/other")
    b.delete("d/notes")
    sync(b, a)
    b.write("d/notes", "new notes")
    sync(b, a)
    if how == "paused":
        record_patterns(a.ledger, (), DESELECTED.exclude)
    else:
        a.sync(DESELECTED)
    b.delete("d/notes")
    sync(b, a, b)
    assert a.all_contents == b.all_contents == ["d/other"]
