"""Temporary files and trash directories are recognized by their names."""

import pytest

from aeorsync.core.temporary_names import is_in_trash, is_temporary, is_temporary_for


@pytest.mark.parametrize(
    "name",
    [
        *("a.tmp", "a.kdbx.tmp.17", "a.TMP", "a.txt~", "#a.txt#", "a.bak", "~WRL0001.tmp"),
        *("4F2A91C0", ".goutputstream-AB12CD", "a.py___jb_old___", "sedAb12Cd", "tmpab_2cd34"),
        *("a.pages.sb-1a2b3c4d-Xy12Ab/a.pages", ".TemporaryItems/folders.501/a.pages"),
    ],
)
def test_temporary_names_of_common_programs_are_recognized(name: str) -> None:
    assert is_temporary(f"/docs/{name}")


@pytest.mark.parametrize(
    "name", ["a.txt", "a.tmpl", "a.template", "a.tmp/b", "20261226", "log.1", "a.old", "a.tmp.pdf"]
)
def test_ordinary_names_are_not_temporary(name: str) -> None:
    assert not is_temporary(f"/docs/{name}")


def test_a_document_name_with_a_random_suffix_is_temporary_for_that_document() -> None:
    assert is_temporary_for("/.plan.txt.Ab12Cd", "/plan.txt")
    assert is_temporary_for("/plan.txt.Ab12Cd", "/plan.txt")
    assert not is_temporary_for("/plan.txt.Ab12Cd", "/other.txt")
    assert not is_temporary_for("/plan.txt.1", "/plan.txt")
    assert not is_temporary_for("/plan 2.txt", "/plan.txt")


def test_only_what_is_inside_a_trash_directory_is_in_the_trash() -> None:
    for path in ("/.Trash-1000/files/a", "/d/.Trashes/501/a", "/$RECYCLE.BIN/a", "/v/.trash/a"):
        assert is_in_trash(path)
    for path in ("/trash/a", "/.Trash-1000", "/my.trash/a"):
        assert not is_in_trash(path)
