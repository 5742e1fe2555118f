"""A link to a fake peer, and running it."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from aeorsync.cluster.links.context import LinkContext
from aeorsync.cluster.links.link import Link
from aeorsync.cluster.links.session import keep_connected
from aeorsync.cluster.peers.records import Direction, LinkBook, LinkRecord
from aeorsync.errors import ConflictError
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.storage.commit.writer import Committed
from aeorsync.storage.repository import Repository
from tests.support.clock import FakeClock
from tests.support.peer import ADDRESS, FakePeer
from tests.support.versionless import versionless_peers


def make_link(
    ours: Repository,
    peer: FakePeer,
    *,
    interval: float = 60,
    node_id: int | None = None,
    commits: Bus[Committed] | None = None,
    direction: Direction = Direction.BOTH,
) -> Link:
    site = LinkContext(
        ours, ours.head.node, FakeClock(), peer.remote, interval, lambda: 0.0, commits=commits
    )
    record = LinkRecord(id=1, address=ADDRESS, node_id=node_id, direction=direction)
    LinkBook(ours).save(record)

    async def claim(_: Link, node: int) -> None:
        if node == ours.head.node:
            raise ConflictError("that address leads to this node itself")

    return Link(site, record, claim)


async def _nowhere(_: LinkRecord) -> str | None:
    return None


@asynccontextmanager
async def running(link: Link) -> AsyncIterator[Link]:
    task = asyncio.create_task(
        keep_connected(link, _nowhere, versionless_peers(link.context.repository))
    )
    try:
        yield link
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
