"""Sends the requests of a peer."""

import asyncio
from functools import partial
from pathlib import Path
from typing import Any, cast

import msgspec
import pytest

from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.connections.registry import PeerConnectionRegistry
from aeorsync.node.cluster.members.roster import Roster
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.pull.downloads import Downloads
from aeorsync.node.cluster.pull.referrals import Referrals
from aeorsync.node.storage.repository import Repository
from aeorsync.wire import framing
from aeorsync.wire.framing import Kind
from aeorsync.wire.headers import FROM_HEADER
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE
from tests.api.blob_calls import frames_of
from tests.api.diff_readers import read_frames
from tests.support.aeordb.versionless import versionless_peers
from tests.support.api.nodes import NodeClient, StandaloneMember, Start
from tests.support.seeded import GENERATOR
from tests.support.storage.repositories import open_repository
from tests.support.timing.clock import FakeClock

EDGE, OTHER = 42, 43


class MemberWithPeer(StandaloneMember):
    """A member with one peer connection, to the edge node."""

    def __init__(self, repository: Repository) -> None:
        self.roster = Roster(repository)
        self.downloads, self.referrals = Downloads(), Referrals()
        nobody = cast("Any", None)
        site = PeerConnectionContext(
            repository, self.node_id, FakeClock(), nobody, 60, GENERATOR.random
        )
        self.connections = PeerConnectionRegistry(
            site, self.roster, list, versionless_peers(repository)
        )
        self.link = PeerConnection(
            site, PeerConnectionRecord(id=1, address="http://edge", node_id=EDGE), nobody
        )
        self.connections.all[1] = self.link

    def change(self, *sync_paths: str) -> None:
        self.link.record = msgspec.structs.replace(self.link.record, sync_paths=sync_paths or None)


class PeerClient:
    """A peer that sends requests to the node."""

    def __init__(self, call: NodeClient, node_id: int) -> None:
        fields = {FROM_HEADER: str(node_id), "Accept": FRAMES_TYPE}
        self.post = partial(call, "POST", token=call.here.mint(scope=SYNC_SCOPE), headers=fields)
        self.post_ids = partial(self.post, headers={**fields, "Content-Type": IDS_TYPE})
        self.cursor: str | None = None

    def changed_keys(self) -> set[bytes]:
        """Return the keys of the files in folders that changed since the last request."""
        reply = self.post("/sync/diff", json={"cursor": self.cursor, "knowledge": True})
        self.header, items, self.end = read_frames(reply.content)
        self.cursor, self.keys = self.end.cursor, {key for key, _ in items}
        return {key for key in self.keys if b"\0" in key and not key.startswith(b".aeordb-")}

    def chunks(self, *names: bytes) -> set[bytes]:
        """Return the subset of the chunks that the peer can download."""
        frames = frames_of(self.post_ids("/sync/chunks", content=b"".join(names)))
        return {framing.parse_chunk(one.payload).id for one in frames if one.kind is Kind.CHUNK}


@pytest.fixture
def call(start: Start, loop: asyncio.Runner, tmp_path: Path) -> NodeClient:
    """A node that shares only /public with the edge node."""

    async def link() -> MemberWithPeer:
        return MemberWithPeer(repository)

    repository = open_repository(tmp_path)
    member = loop.run(link())
    member.change("/public/**")
    return start(member=member, repository=repository)
