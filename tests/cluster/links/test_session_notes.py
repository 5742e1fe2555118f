"""A peer is told of the cycles that changed something, and of nothing else."""

import asyncio

import msgspec
import pytest

from aeorsync.cluster.links import session
from aeorsync.storage.repository import Repository
from tests.cluster.link_pairs import make_link, running
from tests.support.loops import run, until
from tests.support.peer import FakePeer
from tests.support.repositories import files, put

pytestmark = pytest.mark.usefixtures("short_pauses")


def test_the_cycles_of_a_burst_share_a_request_and_those_without_changes_make_none(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "NOTES_PAUSE_S", 0.3)
    peer.status["/sync/cycles"] = (200, b'{"noted":1}')

    async def main() -> None:
        async with running(make_link(ours, peer)) as link:
            await until(lambda: link.is_active and peer.listeners)
            for _ in range(3):
                await link.pulled()
            await asyncio.sleep(0.4)
            assert peer.asked("/sync/cycles") == []
            for name in ("/a", "/b"):
                put(peer.repository, name, b"1")
                await link.pulled()
            await until(lambda: peer.asked("/sync/cycles"))
            [request] = peer.asked("/sync/cycles")
            told = msgspec.json.decode(request.body)["cycles"]
            assert [(one["direction"], one["files"]) for one in told] == [("pull", 1)] * 2

    run(main())


def test_a_peer_that_does_not_want_to_know_is_told_once(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "NOTES_PAUSE_S", 0.01)

    async def main() -> None:
        async with running(make_link(ours, peer)) as link:
            await until(lambda: link.is_active and peer.listeners)
            for number in range(3):
                put(peer.repository, f"/{number}", b"1")
                await link.pulled()
                await asyncio.sleep(0.05)
            assert len(peer.asked("/sync/cycles")) == 1
            assert link.is_active
            assert len(files(ours)) == 3

    run(main())
