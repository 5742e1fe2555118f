"""Small changes pass a video between two complete nodes, unless they depend on it."""

import asyncio
from functools import partial

import pytest

from aeorsync.core.auth.api_keys import KeyRule
from aeorsync.core.paths import parse
from aeorsync.errors import UnconfirmedError
from aeorsync.node.cluster.overtaking import waiting
from aeorsync.node.storage.changes.moves import move
from aeorsync.node.storage.commit import replaced_versions
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.snapshots.snapshots import delete_snapshot, make_snapshot
from tests.cluster.overtaking.pair import (
    ALL_ROUTES,
    EVERYTHING,
    GUEST,
    LAPTOP,
    MEMBERS,
    RATE,
    SOON_S,
    VIDEO,
    Pair,
    run,
)
from tests.support.disks.small_disk import FakeStorageSpace
from tests.support.seeded import seeded_bytes
from tests.support.storage.repositories import entry_at
from tools.simulation.running import run_complete_nodes

pytestmark = pytest.mark.usefixtures("real_time")  # the simulation has its own virtual time


@pytest.mark.parametrize("route", ALL_ROUTES)
@pytest.mark.parametrize("settings", [{}, {"excludes": ["/secret"]}, {"bandwidth_limit": 300}])
def test_revocation_and_letter_pass_a_video(route, settings) -> None:
    async def story(pair: Pair) -> None:
        await pair.save_key(LAPTOP, EVERYTHING)
        await pair.send_video(**settings)
        letter = seeded_bytes(20_000)
        await pair.save_key(LAPTOP, EVERYTHING, is_revoked=True)
        await pair.put("/films/letter.txt", letter)
        await asyncio.sleep(SOON_S)
        assert pair.key(LAPTOP).is_revoked
        assert pair.read("/films/letter.txt") == letter

    run(route, story)


@pytest.mark.parametrize("route", MEMBERS)
def test_quorum_counts_a_node_only_for_the_files_that_it_has(route) -> None:
    async def story(pair: Pair) -> None:
        await pair.send_video()
        await pair.put_with_quorum("/note.txt", b"a note")
        assert pair.read("/note.txt") == b"a note"
        with pytest.raises(UnconfirmedError):
            await pair.put_with_quorum("/films/other.mp4", VIDEO[::-1])

    run(route, story)


@pytest.mark.parametrize("route", MEMBERS)
def test_quorum_write_passes_a_file_that_does_not_fit(route) -> None:
    async def story(pair: Pair) -> None:
        await pair.start()
        pair.target.repository.store.disk_space = FakeStorageSpace(len(VIDEO) // 2)
        await pair.send_video()
        for path in ("/note.txt", "/films/note.txt"):
            await pair.put_with_quorum(path, b"a note")
            assert pair.read(path) == b"a note"
            await asyncio.sleep(40)  # until the video has been tried again
        with pytest.raises(UnconfirmedError, match="could not store some files"):
            await pair.put_with_quorum("/other.mp4", VIDEO[::-1])
        await pair.put_with_quorum("/last.txt", b"a note")
        assert (pair.read("/last.txt"), pair.read("/other.mp4")) == (b"a note", None)

    run_complete_nodes(0, partial(Pair, route), story)


@pytest.mark.parametrize("route", MEMBERS)
def test_new_key_waits_if_it_could_read_a_file_that_was_renamed_in_transit(route) -> None:
    async def story(pair: Pair) -> None:
        await pair.send_video()
        await pair.move("/films/video.mp4", "/films/film.mp4")
        await pair.save_key(GUEST, KeyRule("/films/**", "-r--l---"))
        await pair.save_key(LAPTOP, KeyRule("/docs/**", "-r--l---"))
        await asyncio.sleep(SOON_S)
        assert (pair.key(GUEST) is None, pair.key(LAPTOP) is None) == (True, False)
        assert pair.read("/films/film.mp4") is None

    run(route, story)


@pytest.mark.parametrize("route", MEMBERS)
@pytest.mark.parametrize("end", ["source", "target"])
def test_quorum_write_passes_a_video_after_a_restart(route, end) -> None:
    async def story(pair: Pair) -> None:
        await pair.send_video()
        pair.network.lines.limit(pair.source.id, RATE / 2)
        pair.kill(getattr(pair, end))
        await pair.revive(getattr(pair, end))
        await asyncio.sleep(20)
        await pair.put_with_quorum("/note.txt", b"a note")
        assert (pair.read("/note.txt"), pair.read("/films/video.mp4")) == (b"a note", None)

    run(route, story)


@pytest.mark.parametrize("route", ALL_ROUTES)
def test_photo_gets_most_of_the_line_and_no_chunk_is_sent_twice(route) -> None:
    async def story(pair: Pair) -> None:
        await pair.send_video()
        photo = seeded_bytes(2_500_000)
        await pair.put("/photo.jpg", photo)
        await asyncio.sleep(2 * len(photo) / RATE)
        assert pair.read("/photo.jpg") == photo
        await pair.finish()
        assert pair.network.lines.traffic.total() < 1.05 * (len(VIDEO) + len(photo))

    async def whole(pair: Pair) -> None:
        await pair.start()
        await story(pair)

    run_complete_nodes(0, partial(Pair, route), whole)


def test_photo_that_is_edited_on_its_way_is_never_there_without_its_content() -> None:
    async def story(pair: Pair) -> None:
        await pair.send_video()
        photo, edited = seeded_bytes(1_200_000), seeded_bytes(1_200_000)
        await pair.put("/photo.jpg", photo)
        await asyncio.sleep(1)
        await pair.put("/photo.jpg", edited)
        for _ in range(30):
            await asyncio.sleep(0.5)
            assert pair.read("/photo.jpg") in {None, photo, edited}
        assert pair.read("/photo.jpg") == edited

    run("pull", story)


@pytest.mark.parametrize("route", ALL_ROUTES)
@pytest.mark.parametrize("has_history", [True, False])
def test_new_key_waits_if_it_could_read_a_replaced_file(route, has_history, monkeypatch) -> None:
    if not has_history:
        monkeypatch.setattr(replaced_versions, "retain_version", lambda *_: None)

    async def story(pair: Pair) -> None:
        await pair.send_video()  # the cycle will store this version, though it is replaced
        await pair.put("/films/video.mp4", VIDEO[::-1])
        await pair.save_key(GUEST, KeyRule("/films/**", "-r--l---"))
        await pair.save_key(LAPTOP, KeyRule("/docs/**", "-r--l---"))
        await asyncio.sleep(SOON_S)
        assert (pair.key(GUEST) is None, pair.key(LAPTOP) is None) == (True, False)

    run(route, story)


@pytest.mark.parametrize("route", MEMBERS)
def test_new_key_waits_if_it_could_read_a_deleted_snapshot(route) -> None:
    async def story(pair: Pair) -> None:
        source = pair.source.repository
        await pair.put("/docs/tax/2026.txt")
        await pair.do(lambda draft: make_snapshot(source, draft, "march", {}))
        await pair.send_video()
        await pair.do(lambda draft: delete_snapshot(source, draft, "march"))
        await pair.save_key(GUEST, KeyRule("/docs/tax/**", "-r--l---"))
        await pair.put("/letter.txt")
        await asyncio.sleep(SOON_S)
        assert (pair.key(GUEST), pair.read("/letter.txt")) == (None, b"small")

    run(route, story)


@pytest.mark.parametrize("route", MEMBERS)
def test_denial_passes_an_edited_video_that_the_key_can_read(route) -> None:
    async def story(pair: Pair) -> None:
        await pair.put("/films/video.mp4")
        await pair.save_key(GUEST, EVERYTHING)
        await pair.send_video()
        await pair.save_key(GUEST, KeyRule("/tax/**", "--------"), EVERYTHING)
        await asyncio.sleep(SOON_S)
        assert pair.key(GUEST).rules[0].is_denial

    run(route, story)


@pytest.mark.parametrize("route", MEMBERS)
def test_no_file_precedes_a_denial_that_waits_with_a_grant(route) -> None:
    async def story(pair: Pair) -> None:
        await pair.put("/films/video.mp4")
        await pair.save_key(GUEST, KeyRule("/tax/**", "-r--l---"))
        await pair.save_key(LAPTOP, EVERYTHING)
        await pair.send_video()
        await pair.save_key(GUEST, KeyRule("/films/**", "-r--l---"))
        await pair.put("/tax/2027.txt")
        await pair.save_key(LAPTOP, EVERYTHING, is_revoked=True)
        await asyncio.sleep(SOON_S)
        assert pair.read("/tax/2027.txt") is None
        assert pair.key(LAPTOP).is_revoked

    run(route, story)


@pytest.mark.parametrize("route", MEMBERS)
def test_original_stays_until_its_copy_arrives_but_can_be_renamed(route) -> None:
    async def story(pair: Pair) -> None:
        for path in ("/raw/video.mov", "/raw/other.mov"):
            await pair.put(path, path.encode() * 400_000)
        await pair.put("/raw/list.txt")
        await pair.send_video()
        await pair.delete("/raw/video.mov")
        await pair.delete("/raw/list.txt")
        await pair.move("/raw/other.mov", "/kept.mov")
        await asyncio.sleep(SOON_S)
        paths = "/raw/video.mov", "/raw/list.txt", "/raw/other.mov", "/kept.mov"
        assert [pair.read(path) is not None for path in paths] == [True, False, False, True]

    run(route, story)


@pytest.mark.parametrize("route", MEMBERS)
def test_directory_with_the_video_is_renamed_whole_or_not_at_all(route) -> None:
    async def story(pair: Pair) -> None:
        await pair.put("/films/list.txt")
        await pair.send_video()
        await pair.move("/films", "/archive")
        await pair.put("/films/new.txt")
        await asyncio.sleep(SOON_S)
        paths = "/films/list.txt", "/archive/list.txt", "/films/new.txt"
        assert [pair.read(path) for path in paths] == [b"small", None, None]

    run(route, story)


@pytest.mark.parametrize("route", ALL_ROUTES)
def test_branch_does_not_precede_its_objects(route) -> None:
    async def story(pair: Pair) -> None:
        await pair.send_video("/code/.git/objects/pack/1.pack")
        await pair.put("/code/.git/refs/heads/main")
        await pair.put("/code/README")
        await asyncio.sleep(SOON_S)
        assert pair.read("/code/.git/refs/heads/main") is None
        assert pair.read("/code/README") == b"small"

    run(route, story)


@pytest.mark.parametrize("route", ["first pull", "first push"])
def test_file_brings_its_directories_whose_identity_decides_about_shares(route) -> None:
    async def story(pair: Pair) -> None:
        await pair.put("/zoe/letters/old.txt")
        await pair.send_video()
        await pair.put("/zoe/letters/new.txt")
        await asyncio.sleep(SOON_S)
        assert pair.read("/zoe/letters/new.txt") == b"small"
        for path in ("/zoe", "/zoe/letters"):
            assert entry_at(pair.target.repository, path) == entry_at(pair.source.repository, path)

    run(route, story)


@pytest.mark.parametrize("route", ALL_ROUTES)
def test_revocation_passes_more_changes_than_can_be_held_but_no_grant_does(
    route, monkeypatch
) -> None:
    async def story(pair: Pair) -> None:
        await pair.save_key(LAPTOP, EVERYTHING)
        await pair.send_video()
        changes = [pair.writing(f"/many/{number}", b"%d" % number) for number in range(60)]
        await pair.do(lambda draft: [change(draft) for change in changes])
        await pair.save_key(GUEST, KeyRule("/docs/**", "-r--l---"))
        await pair.save_key(LAPTOP, EVERYTHING, is_revoked=True)
        await asyncio.sleep(SOON_S)
        assert pair.key(LAPTOP).is_revoked
        assert (pair.key(GUEST), pair.read("/many/0")) == (None, None)

    monkeypatch.setattr(waiting, "MAX_WAITING_ENTRIES", 50)
    run(route, story)


async def start_with_small_disk(pair: Pair) -> FakeStorageSpace:
    """Start both nodes, with a target that has no space for the video."""
    await pair.start()
    space = pair.target.repository.store.disk_space = FakeStorageSpace(len(VIDEO) // 2)
    await pair.connect()
    await asyncio.sleep(10)
    await pair.put("/first")
    await asyncio.sleep(3)
    return space


@pytest.mark.parametrize("route", MEMBERS)
@pytest.mark.parametrize("case", ["moved", "moved in the same commit", "limited copies"])
def test_quorum_write_that_does_not_fit_is_never_confirmed(route, case) -> None:
    async def story(pair: Pair) -> None:
        space = await start_with_small_disk(pair)
        repository = pair.source.repository
        if case == "limited copies":
            repository.policies.update(parse("/"), {"copies": 2})
            await asyncio.sleep(10)
        pair.network.lines.limit(pair.source.id, RATE)
        writers = pair.lives[pair.source.id].member.guarantees.writers
        writer = await writers.begin("quorum", parse("/big"))
        written = repository.commit(pair.writing("/big", VIDEO), Intent(observer=writer))
        if case == "moved in the same commit":
            repository.commit(lambda draft: move(draft, parse("/big"), parse("/moved")))
        await asyncio.wrap_future(written)
        waiting = asyncio.create_task(writers.wait(writer, 8))
        if case == "moved":
            await asyncio.sleep(1)
            await pair.move("/big", "/moved")
            await asyncio.sleep(1)
            space.free = 10**10  # the video is tried again, and other changes overtake it
        with pytest.raises(UnconfirmedError):
            await waiting

    run_complete_nodes(0, partial(Pair, route), story)


def test_a_node_that_restarts_during_its_first_sync_still_says_that_it_is_joining() -> None:
    async def story(pair: Pair) -> None:
        def member():
            return pair.lives[pair.target.id].member

        await pair.start()
        for number in range(4300):  # more than one page
            pair.source.repository.commit(pair.writing(f"/a/{number}", b"x"))
        await pair.put("/z/video.mp4", VIDEO)
        pair.network.lines.limit(pair.source.id, 200_000)
        await member().guarantees.vote.begin_joining()
        await pair.connect()
        await asyncio.sleep(25)
        pair.kill(pair.target)
        await pair.revive(pair.target)
        await asyncio.sleep(3)
        assert (pair.read("/a/0"), pair.read("/z/video.mp4")) == (b"x", None)
        assert member().is_joining
        await asyncio.sleep(300)
        assert pair.read("/z/video.mp4") == VIDEO
        assert not member().is_joining

    run_complete_nodes(0, partial(Pair, "pull"), story)
