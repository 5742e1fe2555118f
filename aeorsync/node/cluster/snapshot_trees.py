"""Fetches the trees of snapshots that were created on other nodes.

A snapshot record (`storage.snapshots.snapshots`) replicates like any file, but the tree that it
refers to may be missing locally. This node requests the missing tree nodes by id, validates each
against its position (`core.tree.diff`), and then fetches the file contents. Everything is stored
as it arrives, so an interrupted fetch resumes where it stopped. Reading an incomplete tree returns
503.

Peer connections with filters are not used, because a tree contains all files. The task has low
priority: after each step it sleeps for as long as the step took.
"""

import asyncio
from collections.abc import Sequence
from typing import Final

from aeorsync.core.paths import ROOT, parse_key
from aeorsync.core.tree.diff import RemoteTreeWalk
from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.core.versions import Content, contents_of, parse_entry
from aeorsync.errors import AeorError, BadRequestError, CorruptError, UnavailableError
from aeorsync.node.cluster.content_fetcher import ContentFetcher
from aeorsync.node.storage.commit.tree_retention import COMPLETE_TREES, DAMAGED_TREES
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import retained_roots
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.log import get_logger

POLL_INTERVAL_S: Final = 5.0
"""Pause between two checks for new records."""
RETRY_S: Final = 60.0
"""Pause between two attempts to complete a tree."""
NODES_PER_STEP: Final = 128
"""Tree nodes of one step."""
_MAX_BYTES: Final = 6 << 20
_MAX_PAUSE_S: Final = 1.0

_log = get_logger(__name__)


class SnapshotTreeFetcher:
    """Completes the trees that must stay readable. Belongs to one event loop."""

    def __init__(self, repository: Repository, source: ContentFetcher) -> None:
        """Fetch tree nodes and file contents from the peers of ``source``."""
        self._repository = repository
        self._source = source
        self._seen: bytes | None = None
        self._records_unreadable = False
        self._is_alone = False

    async def run(self) -> None:
        """Find incomplete trees and complete them; runs until cancelled."""
        while True:
            root = self._repository.head.root
            is_whole = root == self._seen or await self.fetch_incomplete_trees()
            if is_whole:
                self._seen = root
            await (asyncio.sleep(POLL_INTERVAL_S) if is_whole else self._wait_before_retry())

    async def _wait_before_retry(self) -> None:
        """Wait before the next attempt, or until a peer becomes active if there was none.

        This saves a minute on a node that has just started and has no connections yet.
        """
        loop = asyncio.get_running_loop()
        end = loop.time() + RETRY_S
        while (left := end - loop.time()) > 0:
            await asyncio.sleep(min(POLL_INTERVAL_S, left))
            if self._is_alone and self._source.peers():
                return

    async def fetch_contents(self, contents: Sequence[Content]) -> None:
        """Fetch the contents of deleted and discarded versions, which are in no current tree.

        Raises UnavailableError if no reachable peer has all of them.
        """
        if (await blocking.run(self._repository.touch_file_chunks, contents))[0]:
            await self._fetch_files(list(contents))

    async def fetch_incomplete_trees(self) -> bool:
        """Complete every tree as far as the peers allow; return whether all are complete."""
        try:
            wanted = await blocking.run(self._incomplete_roots)
        except AeorError as error:
            _log.warning("snapshot records cannot be read", reason=error.message)
            self._records_unreadable = True
            return False
        if self._records_unreadable:
            self._records_unreadable = False
            await blocking.await_result(self._repository.recheck_trees())
        is_whole = True
        self._is_alone = not self._source.peers()
        for root, name in wanted.items():
            try:
                await self._fetch_whole_tree(root)
            except AeorError as error:
                _log.info("tree not complete yet", tree=name, reason=error.message)
                is_whole = False
            else:
                _log.info("tree is complete", tree=name, root=root.hex())
        return is_whole

    def _incomplete_roots(self) -> dict[bytes, str]:
        """Return the roots of trees that may be incomplete, with their names.

        Local records about trees that no snapshot or fork names any more are removed.
        """
        repository = self._repository
        roots = retained_roots(repository)
        whole = COMPLETE_TREES.all(repository).keys()
        named = {root.hex() for root in roots}
        for kind in (COMPLETE_TREES, DAMAGED_TREES):
            for text in kind.all(repository).keys() - named:
                kind.at(text).remove(repository)
        return {root: name for root, name in roots.items() if root.hex() not in whole}

    async def _fetch_whole_tree(self, root: bytes) -> None:
        descent = RemoteTreeWalk(root)
        while names := descent.needed_node_ids(NODES_PER_STEP):
            began = loop_time()
            await self._fetch_nodes(descent, names)
            contents = await blocking.run(self._descend_local_nodes, descent, names)
            await self._fetch_files(contents)
            spent = loop_time() - began
            await asyncio.sleep(min(spent, _MAX_PAUSE_S))
        if root != EMPTY_ROOT:
            await blocking.run(self._mark_complete, root)
            await blocking.await_result(self._repository.recheck_trees())

    def _mark_complete(self, root: bytes) -> None:
        COMPLETE_TREES.at(root.hex()).write(self._repository, value=True)
        DAMAGED_TREES.at(root.hex()).remove(self._repository)

    async def _fetch_nodes(self, descent: RemoteTreeWalk, names: Sequence[bytes]) -> None:
        missing = set(
            (
                await blocking.run(self._repository.trees.read_encoded_nodes, names, _MAX_BYTES)
            ).missing
        )
        for remote in self._source.peers():
            missing = await self._fetch_nodes_from_peer(remote, descent, missing)
        if missing:
            raise UnavailableError(
                f"{len(missing)} tree nodes are not available from any reachable peer"
            )

    async def _fetch_nodes_from_peer(
        self, remote: PeerClient, descent: RemoteTreeWalk, missing: set[bytes]
    ) -> set[bytes]:
        """Fetch tree nodes from one peer; return those that it does not have."""
        while missing:
            try:
                response = await remote.fetch_tree_nodes(sorted(missing))
                for name, body in response.bodies.items():
                    descent.check_needed_node(name, body)
            except AeorError as error:
                _log.info(
                    "tree nodes could not be fetched from a peer",
                    peer=remote.address,
                    reason=error.message,
                )
                break
            await blocking.run(self._store_nodes, response.bodies)
            missing = missing - response.bodies.keys()
            if missing <= response.missing:
                break
        return missing

    def _store_nodes(self, bodies: dict[bytes, bytes]) -> None:
        trees = self._repository.trees
        for name in bodies.keys() - trees.missing(bodies):
            trees.repair_node(name, bodies[name])  # the stored copy is damaged
        trees.put(bodies)

    def _descend_local_nodes(
        self, descent: RemoteTreeWalk, names: Sequence[bytes]
    ) -> list[Content]:
        """Descend through tree nodes that are here; return the files that their entries need."""
        found: list[Content] = []
        with self._repository.view() as view:
            ours, _ = self._repository.trees.local_trees(view.head)
            bodies = self._repository.trees.read_encoded_nodes(names, _MAX_BYTES).found
            if not bodies:
                raise CorruptError(f"tree node {names[0].hex()} is damaged on this node")
            for name, body in bodies.items():
                for key, _, data in descent.compare_node(name, body, ours):
                    if data is not None:
                        # Checked here, since later readers of the tree trust its paths.
                        if parse_key(key, allow_system=True) == ROOT:
                            raise BadRequestError("the root cannot be an entry")
                        versions = parse_entry(data).versions
                        if self._repository.placement.is_placed_here(key):
                            found += contents_of(versions)
        return list(dict.fromkeys(found))

    async def _fetch_files(self, contents: list[Content]) -> None:
        left, _ = await self._source.fetch_files(contents)
        if left and (await blocking.run(self._repository.touch_file_chunks, left))[0]:
            raise UnavailableError(
                f"{len(left)} files are not fully available from any reachable peer"
            )
