"""Limits on the disk space and writer time that a visitor of an upload link can use."""

from collections.abc import AsyncIterator
from random import Random
from unittest.mock import patch

import pytest

from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.maintenance.collector import GRACE_MS
from aeorsync.wire.limits import MIB
from tests.support.api.nodes import NodeClient
from tests.support.api.public_links import CreateLink, request_as_visitor
from tests.support.storage.repositories import files

SPACE = 10 * MIB
WRONG_CHECKSUM = {"X-AeorSync-Content-Hash": "00" * 32}


@pytest.fixture
def url(call: NodeClient, share: CreateLink) -> str:
    call.json("POST", "/files/mkdir", json={"path": "/inbox"})
    return str(share("/inbox", hand_in=True, space=SPACE)["url"])


def upload_in_pieces(
    call: NodeClient, url: str, data: bytes, *, fails: bool, step: int = 300_000
) -> int:
    async def pieces() -> AsyncIterator[bytes]:
        for at in range(0, len(data), step):
            yield data[at : at + step]

    headers = WRONG_CHECKSUM if fails else {}
    return request_as_visitor(
        call, f"{url}/film", method="PUT", content=pieces(), headers=headers
    ).status_code


@pytest.mark.parametrize("size", [9 * MIB, MIB - 1])
def test_failed_uploads_fill_no_more_disk_than_the_link_allows(
    call: NodeClient, url: str, share: CreateLink, size: int
) -> None:
    attempts = range(4 * SPACE // size)
    statuses = [
        upload_in_pieces(call, url, Random(n).randbytes(size), fails=True) for n in attempts
    ]
    assert (statuses[0], statuses[-1]) == (400, 413)
    call.repository.store.flush()
    assert call.repository.store.sizes().chunk_bytes < SPACE + 17 * MIB

    assert (
        upload_in_pieces(call, share("/inbox", hand_in=True)["url"], bytes(size), fails=False)
        == 201
    )
    call.here.wait(GRACE_MS + 1)
    assert upload_in_pieces(call, url, bytes(size), fails=False) == 201


def test_a_file_that_fills_the_link_can_be_retried_often(call: NodeClient, url: str) -> None:
    film = Random(0).randbytes(SPACE)
    for attempt in range(6):
        assert upload_in_pieces(call, url, film, fails=True, step=300_000 + attempt) == 400
    assert upload_in_pieces(call, url, film, fails=False) == 201
    assert files(call.repository) == {"/inbox/film": film}


def test_an_upload_is_at_most_64_directories_deep(call: NodeClient, url: str) -> None:
    refused = request_as_visitor(call, url + "/a" * 65 + "/f", method="PUT", content=b"x")
    assert (refused.status_code, "64" in refused.text) == (400, True)
    assert not files(call.repository)
    assert (
        request_as_visitor(call, url + "/a" * 64 + "/f", method="PUT", content=b"x").status_code
        == 201
    )


def test_a_taken_name_does_not_cost_a_lookup_for_each_earlier_upload(
    call: NodeClient, url: str
) -> None:
    for _ in range(300):
        assert upload_in_pieces(call, url, b"x", fails=False) == 201
    with patch.object(Draft, "live", autospec=True, side_effect=Draft.live) as lookups:
        assert upload_in_pieces(call, url, b"last", fails=False) == 201
    assert lookups.call_count < 100
    stored = files(call.repository)
    assert (len(stored), stored["/inbox/film (301)"]) == (301, b"last")
