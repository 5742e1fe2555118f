"""Two complete nodes, with a video on the slow line between them."""

import asyncio
from functools import partial
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core.auth.api_keys import KeyRecord, KeyRule
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.paths import parse
from aeorsync.node.storage.access.accounts import KEY_SCHEMA
from aeorsync.node.storage.access.json_records import RecordStore
from aeorsync.node.storage.changes.moves import move
from aeorsync.node.storage.changes.operations import FileState, delete, put_file
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.wire.peers import PeerSettings
from tests.support.cluster.cycles import random_bytes
from tests.support.storage.repositories import get
from tools.simulation.acts import commit
from tools.simulation.running import run_complete_nodes
from tools.simulation.small import Schedule
from tools.simulation.whole import Whole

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
        is_first_sync = self._route.startswith("first")
        if not is_first_sync:
            await self.connect(**settings)
            await asyncio.sleep(10)
        self.network.lines.limit(self.source.id, RATE)
        await self.put(path, VIDEO)
        if is_first_sync:
            await self.connect(**settings)
        await asyncio.sleep(5)

    async def connect(self, **settings) -> None:
        ends = (0, 1) if self._route.endswith("push") else (1, 0)
        await self.set_link(*ends, PeerSettings(**settings))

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
