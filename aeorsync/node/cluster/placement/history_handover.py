"""Copies deleted files and old versions to a remaining node before this node leaves.

Every node lists these versions, but fetches their contents only when it is idle and has room to
spare (`cluster.placement.history_fetcher`). The leaving node therefore asks which versions the
other node can read, has it fetch the rest (`fetch_requested_versions`), and asks again.

Folders that limit their copies are not handled here, because their nodes always fetch the version
history themselves.
"""

from collections.abc import Sequence

import msgspec

from aeorsync.core.batches import split_into_batches
from aeorsync.core.hashing import parse_hash
from aeorsync.core.paths import from_key, parse, to_key
from aeorsync.core.versions import Content
from aeorsync.errors import UnavailableError
from aeorsync.node.cluster.content_fetcher import ContentFetcher
from aeorsync.node.cluster.placement.confirmations import (
    MAX_PER_REQUEST,
    StorageConfirmations,
    find_contents,
)
from aeorsync.node.cluster.placement.content_scan import SurplusFile, iter_stored_old_versions
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.peer import STREAM_TIMEOUT_S
from aeorsync.runtime import blocking
from aeorsync.wire.holdings import FetchPastReply, FetchPastRequest, HeldFile, HoldingRequest
from aeorsync.wire.limits import MIB

_BATCH_BYTES = 64 * MIB


class HistoryHandover:
    """Hands over the version history of fully replicated folders. Belongs to one event loop."""

    def __init__(self, repository: Repository, holdings: StorageConfirmations) -> None:
        self._repository = repository
        self._holdings = holdings
        self._refusals: dict[int, str] = {}
        # The nodes that the last complete handover relies on; empty before there was one.
        self.receivers: frozenset[int] = frozenset()
        self.remaining_count = 0  # versions that none of them has

    @property
    def problem(self) -> str | None:
        """The reason why versions remain, if a node has reported one."""
        return next(iter(self._refusals.values()), None) if self.remaining_count else None

    def reset(self) -> None:
        """Discard the result of the last handover."""
        self.receivers, self.remaining_count = frozenset(), 0
        self._refusals.clear()

    async def run(self, nodes: Sequence[int]) -> None:
        """Copy each version to the first of the nodes that accepts it.

        Raises `UnavailableError` if one of the nodes does not respond. The caller should then
        retry.
        """
        self.reset()
        await blocking.run(
            remove_surplus_versions, self._repository
        )  # the others may have done so already
        steps, left = iter_stored_old_versions(self._repository), set[bytes]()
        try:
            while (files := await blocking.run(next, steps, None)) is not None:
                for node in nodes:
                    files = await self._hand_over(node, files)
                left.update(one.fingerprint for one in files)
        finally:
            await blocking.run(steps.close)
        self.receivers, self.remaining_count = frozenset(nodes), len(left)

    async def _hand_over(self, node: int, files: list[SurplusFile]) -> list[SurplusFile]:
        """Have a node fetch the files that it lacks; return those that it still cannot read."""
        files = await self._files_missing_on(node, files)
        for batch in split_into_batches(
            ((one, one.content.size) for one in files), _BATCH_BYTES, MAX_PER_REQUEST
        ):
            if problem := await self._request_fetch(node, batch):
                self._refusals[node] = f"node {node}: {problem}"
        return await self._files_missing_on(node, files)

    async def _files_missing_on(self, node: int, files: list[SurplusFile]) -> list[SurplusFile]:
        kept = await self._holdings.files_confirmed_by(node, files)
        lacking = [one for one in files if one not in kept]
        if lacking and await self._holdings.request_confirmation(node, HoldingRequest([])) is None:
            raise _unreachable_error(node)
        return lacking

    async def _request_fetch(self, node: int, files: Sequence[SurplusFile]) -> str | None:
        """Have a node fetch some files; return why it could not."""
        connection = self._holdings.connection_to(node)
        if connection is None or connection.remote is None:
            raise _unreachable_error(node)
        named = [HeldFile(from_key(one.key), one.content.hash.hex()) for one in files]
        body = msgspec.json.encode(FetchPastRequest(named))
        reply = await connection.remote.connection.call(
            "POST", "/sync/fetch-past", body, deadline_s=STREAM_TIMEOUT_S
        )
        try:
            return msgspec.json.decode(reply, type=FetchPastReply).problem
        except msgspec.MsgspecError as error:
            return f"its response is invalid: {error}"


def _unreachable_error(node: int) -> UnavailableError:
    return UnavailableError(f"node {node} must receive old versions, but cannot be reached")


async def fetch_requested_versions(
    repository: Repository, source: ContentFetcher, files: Sequence[HeldFile]
) -> FetchPastReply:
    """Fetch the requested versions that this node lists, for a node that is leaving."""
    contents = await blocking.run(_listed_contents, repository, files)
    left, problem = await source.fetch_files(contents, is_own=True)
    if left and problem is None:
        problem = "none of its reachable peers has them"
    return FetchPastReply(problem if left else None)


def _listed_contents(repository: Repository, files: Sequence[HeldFile]) -> set[Content]:
    """Return the contents of those versions that belong here. Blocking."""
    contents: set[Content] = set()
    with repository.view() as view:
        for one in files:
            key, whole = to_key(parse(one.path)), parse_hash(one.content_hash)
            if repository.placement.is_placed_here(key):
                contents |= find_contents(view, key, whole, [view.entry(key)])
    return contents
