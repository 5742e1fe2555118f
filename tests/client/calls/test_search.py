"""Full-text search through the library."""

import httpx
import pytest

from aeorsync.client import Client
from aeorsync.errors import BadRequestError, NotFoundError
from tests.support.library.clients import store
from tests.support.nodes.processes import wait_until


def test_files_are_found_page_by_page(client: Client, http: httpx.Client, folder: str) -> None:
    for number in range(3):
        store(http, f"{folder}/{number}.txt", f"the annual report, {number}".encode())
    store(http, f"{folder}/else.txt", b"something else")
    wait_until(lambda: client.search_texts("annual", folder).indexed == 1)
    found = client.search_texts('"annual report"', folder, limit=2)
    assert [one.entry.path for one in found.items] == [f"{folder}/0.txt", f"{folder}/1.txt"]
    snippet = found.items[0].snippet
    assert [snippet.text[at : at + size] for at, size in snippet.places] == ["annual report"]
    [last] = client.search_texts('"annual report"', folder, limit=2, after=found.next).items
    assert (last.entry.name, last.found_in) == ("2.txt", "content")
    assert client.search_texts("else", folder, kind="name", all_nodes=True).unanswered == []
    with pytest.raises(BadRequestError):
        client.search_texts("?")
    with pytest.raises(NotFoundError):
        client.search_texts("a", "/.aeordb-system")
