"""The node cuts stretches of a file for a client that is slow at it."""

import random

import pytest

from aeorsync.api import blobs
from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.chunks.chunking import Chunker
from aeorsync.core.hashing import chunk_id
from tests.api.conftest import Browser

FILM = random.Random(1).randbytes(3_000_001)


@pytest.mark.parametrize("most", [300_001, 2_000_000, len(FILM)])
def test_stretches_of_any_length_give_the_chunks_of_the_whole_file(
    call: Browser, most: int
) -> None:
    key, _ = call.here.make_key(rules=(KeyRule("/mine/**", "crudl---"),))
    names, start = list[str](), 0
    while start < len(FILM):
        url = f"/blobs/stretches?last={str(start + most >= len(FILM)).lower()}"
        taken = call("POST", url, content=FILM[start : start + most], token=key).json()
        names += taken["chunks"]
        start += taken["size"]
    chunker = Chunker()
    whole = [chunk_id(part).hex() for part in chunker.feed(FILM)]
    assert names == [*whole, chunk_id(chunker.finish()).hex()]
    files = [{"path": "/mine/film", "chunks": names}]
    assert call("POST", "/blobs/commit", json={"files": files}, token=key).status_code == 200
    assert call("GET", "/files/mine/film").content == FILM


def test_a_stretch_that_is_too_long_is_refused(
    call: Browser, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(blobs, "MAX_STRETCH", len(FILM) - 1)
    assert call("POST", "/blobs/stretches", content=FILM).status_code == 413
