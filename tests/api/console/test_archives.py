"""A selection of many paths gets a short URL, from which a browser downloads a ZIP."""

import io
import zipfile

import pytest

from aeorsync.errors import OverloadedError
from aeorsync.node.api.console.download_selections import (
    LIFETIME_S,
    MAX_BYTES_PER_CALLER,
    MAX_TOTAL_BYTES,
    DownloadSelections,
)
from tests.support.api.nodes import NodeClient
from tests.support.storage.repositories import put_many

LARGE_SELECTION = ["/" + "x" * (MAX_BYTES_PER_CALLER * 9 // 10)]


def test_archive_url_works_only_for_the_same_key_and_expires(call: NodeClient) -> None:
    put_many(call.repository, ["/a/1.txt", "/a/2.txt", "/b/3.txt"])
    key, chosen = call.here.make_key()[0], {"paths": ["/a/2.txt", "/b/3.txt"]}
    url = call.json("POST", "/console/archives", json=chosen, token=key)["url"]
    with zipfile.ZipFile(io.BytesIO(call("GET", url, token=key).content)) as archive:
        assert archive.namelist() == ["2.txt", "3.txt"]
    assert call.status("GET", url) == 404
    call.here.wait(LIFETIME_S * 1000)
    assert call.status("GET", url, token=key) == 404


def test_missing_or_hidden_path_gets_no_archive_url(call: NodeClient) -> None:
    put_many(call.repository, ["/open/1.txt", "/closed/1.txt"])
    key = call.here.key(("/open/**", "-r--l---"))
    for path in ("/open/none.txt", "/closed/1.txt"):
        reply = call("POST", "/console/archives", json={"paths": ["/open/1.txt", path]}, token=key)
        assert (reply.status_code, path in reply.json()["error"]) == (404, True)


def test_large_selection_evicts_only_older_ones_of_the_same_caller() -> None:
    chosen = DownloadSelections()
    other = chosen.add(b"bob", ["/a", "/b"], 0)
    old, new = (chosen.add(b"ada", LARGE_SELECTION, 0) for _ in range(2))
    assert chosen.find(b"ada", old, 1) is None
    assert chosen.find(b"ada", new, 1) == LARGE_SELECTION
    assert chosen.find(b"bob", other, 1) == ["/a", "/b"]


def test_selections_of_all_callers_use_bounded_memory() -> None:
    chosen = DownloadSelections()
    for owner in range(MAX_TOTAL_BYTES // MAX_BYTES_PER_CALLER):
        chosen.add(bytes([owner]), LARGE_SELECTION, 0)
    with pytest.raises(OverloadedError):
        chosen.add(b"late", LARGE_SELECTION, 0)
    assert (
        chosen.find(b"late", chosen.add(b"late", LARGE_SELECTION, LIFETIME_S), LIFETIME_S)
        == LARGE_SELECTION
    )
