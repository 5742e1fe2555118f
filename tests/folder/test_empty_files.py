"""Content wins over a file that was created empty, but not over a file that was emptied."""

import pytest

from tests.folder.scenarios import Person, create_and_sync, sync


@pytest.mark.parametrize("is_empty_first", [True, False])
def test_a_new_empty_file_is_no_conflict_and_does_not_return_after_a_deletion(
    a: Person, b: Person, *, is_empty_first: bool
) -> None:
    a.write("f", "text")
    b.write("f", "")
    sync(b, a, b, a) if is_empty_first else sync(a, b, a)
    assert a.texts == b.texts == {"f": "text"}
    a.delete("f")
    sync(a, b, a)
    assert a.names == b.names == []


def test_a_new_file_does_not_silently_replace_a_file_that_was_emptied(
    a: Person, b: Person, c: Person
) -> None:
    create_and_sync(a, b, "f")
    c.write("f", "other text")
    a.write("f", "")
    sync(a, c, c, a)
    assert sorted(a.texts.values()) == sorted(c.texts.values()) == ["", "other text"]


def test_emptying_a_file_is_in_conflict_with_an_edit(a: Person, b: Person) -> None:
    create_and_sync(a, b, "f")
    a.write("f", "")
    b.write("f", "edited")
    sync(a, b, b, a)
    assert sorted(a.texts.values()) == ["", "edited"]


def test_an_emptied_version_stays_in_conflict_when_the_file_is_renamed(
    a: Person, b: Person, c: Person
) -> None:
    create_and_sync(a, b, "f")
    a.write("f", "")
    b.write("f", "edited")
    sync(a, b)
    a.root_request("PATCH", f"/files{a.remote}/f", json={"to": f"{a.remote}/g"})
    c.sync()
    assert (c.read("g"), sorted(c.texts.values())) == ("edited", ["", "edited"])
