"""One-time queries and continuous watches through the library."""

from itertools import islice

import httpx
import pytest

from aeorsync.client import Client
from aeorsync.client.calls import queries
from aeorsync.errors import BadRequestError, NotFoundError
from tests.support.library.clients import remove, store


@pytest.fixture
def full(http: httpx.Client, folder: str) -> str:
    """A folder with sample files."""
    for at, name in enumerate(("b.txt", "a.jpg", "sub/c.txt", "sub/deep/d.txt")):
        fields = {"X-AeorSync-Mtime": f"{(at + 1) * 1000}"}
        store(http, f"{folder}/{name}", b"x" * (at + 1), **fields)
    return folder


@pytest.mark.parametrize("rows", [2, 2000])
def test_query_results_do_not_depend_on_the_page_size(
    client: Client, full: str, monkeypatch: pytest.MonkeyPatch, rows: int
) -> None:
    monkeypatch.setattr(queries, "MAX_PAGE_ROWS", rows)

    def names(**asked: object) -> list[str]:
        found = client.query(full, **asked)  # type: ignore[arg-type]
        return [entry.path.removeprefix(f"{full}/") for entry in found]

    texts = ["b.txt", "sub/c.txt", "sub/deep/d.txt"]
    assert names(type="file") == ["a.jpg", *texts]
    assert names(type="text/*") == names(glob="*.txt") == texts
    assert names(size=(2, 3)) == ["a.jpg", "sub/c.txt"]
    assert names(mtime=(2001, None), type="file") == ["sub/c.txt", "sub/deep/d.txt"]
    assert names(type="file", sort="size", descending=True, limit=3) == [*texts[:0:-1], "a.jpg"]
    assert names(limit=0) == []
    with pytest.raises(NotFoundError):
        names(type="file", snapshot="none")
    with pytest.raises(BadRequestError):
        names(type="dir")


def test_watch_reports_changes_and_can_be_resumed(
    client: Client, http: httpx.Client, full: str
) -> None:
    with_all = client.watch(full, glob="*.txt")
    first = list(islice(with_all, 4))
    assert [change.kind for change in first] == ["enter", "enter", "enter", "ready"]
    assert first[0].entry is not None
    assert (first[0].entry.path, first[0].entry.size) == (f"{full}/b.txt", 1)
    store(http, f"{full}/new.txt")
    new = next(with_all)
    assert (new.kind, new.entry and new.entry.name) == ("enter", "new.txt")
    with_all.close()
    remove(http, f"{full}/b.txt")
    store(http, f"{full}/new.jpg")
    later = list(islice(client.watch(full, glob="*.txt", last_id=new.id), 2))
    assert [change.kind for change in later] == ["leave", "ready"]
    assert later[0].entry is not None
    assert (later[0].entry.path, later[0].entry.kind) == (f"{full}/b.txt", "file")
    with pytest.raises(NotFoundError):
        next(client.watch(f"{full}/none"))
