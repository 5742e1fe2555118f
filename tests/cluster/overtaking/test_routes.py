"""Small changes pass a video between two complete nodes, unless they depend on it."""

import asyncio
from functools import partial
from uuid import UUID

import pytest
from msgspec.structs import replace

from aeorsync.cluster.overtaking import waiting
from aeorsync.core.auth.api_keys import KeyRecord, KeyRule
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.paths import parse
from aeorsync.errors import UnconfirmedError
from aeorsync.storage.changes.moves import move
from aeorsync.storage.changes.operations import FileState, delete, put_file
from aeorsync.storage.commit import replaced_versions
from aeorsync.storage.commit.intent import Intent
from aeorsync.storage.records.accounts import KEY_SCHEMA
from aeorsync.storage.records.json_records import RecordStore
from aeorsync.wire.peers import PeerSettings
from tests.support.cycles import random_bytes
from tests.support.repositories import entry_at, get
from tests.support.seeded import seeded_bytes
from tests.tools.simulation.acts import commit
from tests.tools.simulation.running import run_complete_nodes
from tests.tools.simulation.small import Schedule
from tests.tools.simulation.whole import Whole

pytestmark = pytest.mark.usefixtures("real_time")  # the simulation has its own virtual time
RATE = 500_000  # bytes per second
VIDEO = random_bytes(16_000_000)
SOON_S = 2
LAPTOP, GUEST = UUID(int=1), UUID(int=2)
MEMBERS = ["pull", "push"]
ALL_ROUTES = [*MEMBERS, "first pull", "first push"]
EVERYTHING = KeyRule("/**", "crudlify")


class Pair(Whole):
    """A source and a target. Only one of them can connect to the other."""

    def __init__(self, route, loop, chance) -> None:
        super().__init__(Schedule(0, 2, (), "whole", retention_s=30 * 86_400), loop, chance)
        self.source, self.target = self.nodes
        self._route = route

    async def start(self) -> None:
        for node in self.nodes:
            self.restart(node)
            await self.begin(node)

    async def send_video(self, path="/films/video.mp4", **settings) -> None:
        """Return when the video is on its way. Members have synced all earlier changes."""
        ends = (0, 1) if self._route.endswith("push") else (1, 0)
        is_first_sync = self._route.startswith("first")
        if not is_first_sync:
            await self.set_link(*ends, PeerSettings(**settings))
            await asyncio.sleep(10)
        self.network.lines.limit(self.source.id, RATE)
        await self.put(path, VIDEO)
        if is_first_sync:
            await self.set_link(*ends, PeerSettings(**settings))
        await asyncio.sleep(5)

    async def do(self, operation, by=None) -> None:
        commit(self.source, operation, by=by or Intent())
        await asyncio.sleep(0.01)  # so that each commit has its own time

    def writing(self, path, data):
        upload = self.source.repository.begin_upload()
        upload.feed(data)
        file = FileState(upload.finish(), "text/plain")
        return lambda draft: put_file(draft, parse(path), file)

    async def put(self, path, data=b"small") -> None:
        await self.do(self.writing(path, data))

    async def put_with_quorum(self, path, data) -> None:
        writers = self.lives[self.source.id].member.guarantees.writers
        writer = await writers.begin("quorum", parse(path))
        try:
            await self.do(self.writing(path, data), Intent(observer=writer))
            await writers.wait(writer, SOON_S)
        finally:
            writers.end(writer)

    async def delete(self, path) -> None:
        await self.do(lambda draft: delete(draft, parse(path), recursive=True))

    async def move(self, path, to) -> None:
        await self.do(lambda draft: move(draft, parse(path), parse(to)))

    async def save_key(self, key_id, *rules, is_revoked=False) -> None:
        record = KeyRecord(
            key_id=key_id, key_hash="0" * 64, user_id=ROOT, created_at=1, expires_at=1 << 50
        )
        record = replace(record, rules=rules, is_revoked=is_revoked)
        keys = RecordStore(self.source.repository, KEY_SCHEMA)
        await self.do(lambda draft: keys.edit(draft).put(key_id, record))

    def key(self, key_id):
        return RecordStore(self.target.repository, KEY_SCHEMA).get(key_id)

    def read(self, path):
        return get(self.target.repository, path)

    async def finish(self) -> None:
        """Check that the video is still on its way, and that all changes arrive with it."""
        assert self.source.repository.head.root != self.target.repository.head.root
        await asyncio.sleep(3 * len(VIDEO) / RATE)
        assert self.source.repository.head.root == self.target.repository.head.root


def run(route, story) -> None:
    async def whole(pair: Pair) -> None:
        await pair.start()
        await story(pair)
        await pair.finish()

    run_complete_nodes(0, partial(Pair, route), whole)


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
