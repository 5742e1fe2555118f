"""A file that does not fit on our disk waits, and nothing waits with it."""

import pytest

from aeorsync.cluster.links import link as link_module
from aeorsync.storage.maintenance.collector import Collector
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.base import SHORT_MS
from tests.cluster.link_pairs import make_link, running
from tests.support.clock import FakeClock
from tests.support.cycles import cycle, noise, put_large, remove
from tests.support.loops import run, until
from tests.support.peer import FakePeer
from tests.support.repositories import files, put
from tests.support.small_disk import SmallRoom

MIB = 1 << 20


def test_what_does_not_fit_is_not_fetched_and_all_else_is(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/gone", b"g")
    cycle(ours, peer)
    big = noise(3 * MIB)
    put_large(theirs, "/big", big)
    small = {f"/s{number}": noise(20_000, number) for number in range(10)}
    for path, body in small.items():
        put(theirs, path, body)
    remove(theirs, "/gone")
    ours.store.room = SmallRoom(2 * MIB)
    report = cycle(ours, peer)
    assert files(ours) == small
    assert (report.problem_count, report.awaited) == (1, len(big))
    assert "/big: no room on the disk of this node: 3.1 MB needed, 1.9 MB free" in (
        report.complaint or ""
    )
    assert not any(row.size > 20_000 for row in ours.store.chunk_rows(b"", 1000))
    ours.store.room = SmallRoom(4 * MIB)
    assert cycle(ours, peer).awaited == 0
    assert files(ours) == small | {"/big": big}


def test_of_an_edited_file_only_the_difference_needs_room(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    body = noise(6 * MIB)
    put_large(theirs, "/big", body)
    cycle(ours, peer)
    ours.store.room = SmallRoom(MIB)
    put_large(theirs, "/big", b"edited" + body)
    assert not cycle(ours, peer).is_partial
    assert files(ours) == {"/big": b"edited" + body}


def test_what_came_of_a_file_is_let_go_when_others_take_the_room(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_large(theirs, "/big", noise(12 * MIB))
    put(theirs, "/.aeordb-small", b"s")
    ours.store.room = SmallRoom(20 * MIB, truly=5 * MIB)
    report = cycle(ours, peer)
    assert report.awaited > 0
    assert ours.store.room.is_pressed
    wall = FakeClock()
    wall.now += SHORT_MS
    assert Collector(ours, wall).run().chunk_bytes > MIB
    ours.store.room = SmallRoom(20 * MIB)
    assert not cycle(ours, peer).is_partial
    assert files(ours) == files(theirs)


@pytest.mark.usefixtures("short_pauses")
def test_as_soon_as_there_is_room_it_comes(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link_module, "LOOK_S", 0.01)
    put_large(peer.repository, "/big", noise(3 * MIB))
    room = ours.store.room = SmallRoom(MIB)

    async def main() -> None:
        async with running(make_link(ours, peer, interval=3600)) as link:
            await until(lambda: link.peer_state().awaited_bytes == 3 * MIB)
            assert "no room" in (link.peer_state().sync_status.last_error or "")
            asked = len(peer.asked("/sync/diff"))
            room.free = 10 * MIB
            await until(lambda: len(files(ours)) == 1)
            await until(lambda: link.peer_state().awaited_bytes == 0)
            assert link.peer_state().sync_status.last_error is None
            assert len(peer.asked("/sync/diff")) <= asked + 2

    run(main())
