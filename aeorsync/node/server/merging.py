"""Merges conflicts in the background, in folders with the policy `conflicts = merge`.

A conflict is tried when it arises or changes, when more of its history arrives, and when the node
starts or a policy changes. A refused conflict is otherwise left alone.

Any number of nodes may merge a conflict, because their results are equal. But if both sides keep
changing, merges that cross on their way have no single common ancestor. So of the nodes that
accepted the versions, the one with the lowest id merges at once. All others wait until the
conflict has stopped changing.
"""

import asyncio
from collections.abc import Iterator
from concurrent.futures import Future
from itertools import islice
from typing import Final, NamedTuple

from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.policies import PolicyTable
from aeorsync.core.text_merge import Refusal
from aeorsync.core.versions import Version
from aeorsync.errors import AeorError, NotFoundError, NotMergeableError, StaleError
from aeorsync.node.api.merges import prepare_merge
from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.peers.scope import ALL_PATHS
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.commit.resolved_conflicts import is_history_key
from aeorsync.node.storage.tree.snapshot_records import history_owner_key
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger

WAIT_FOR_OTHER_NODE_S: Final = 2.0
_FIRST_RETRY_S: Final = 5.0
_MAX_RETRY_S: Final = 3600.0
_PAUSE_S: Final = 0.05
_IDLE_PAUSE_S: Final = 1.0
"""Pauses after each round, with and without a folder that merges. They batch the commits."""
_MERGES_PER_ROUND: Final = 100
_PAGE: Final = 1000

_log = get_logger(__name__)


class _Attempt(NamedTuple):
    due: float  # in monotonic seconds
    retry_s: float = _FIRST_RETRY_S


class ConflictMerger:
    """Applies the policy `merge` on one node. Belongs to one event loop."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._repository = node.repository
        self._policies: PolicyTable | None = None  # as of the last search for conflicts
        self._seq = 0  # the position in the feed at that time
        self._pending: dict[TreePath, _Attempt] = {}

    async def run(self) -> None:
        """Merge conflicts until the node stops."""
        node, loop = self._node, asyncio.get_running_loop()
        with node.bus.listen(1) as commits:
            while True:
                await self.merge_due_conflicts()
                is_active = self._policies is not None and self._policies.has_merging
                await asyncio.sleep(_PAUSE_S if is_active else _IDLE_PAUSE_S)
                if self._pending:
                    wait = min(one.due for one in self._pending.values()) - node.wall.monotonic()
                    alarm = loop.call_later(max(0, wait), commits.wake)
                else:
                    alarm = None
                has_stopped = await anext(commits, None) is None
                if alarm is not None:
                    alarm.cancel()
                if has_stopped:
                    return

    async def merge_due_conflicts(self) -> None:
        """Find new conflicts, and try a batch of those that are due."""
        wall, known = self._node.wall, self._repository.policies.cached_table
        if known is not None and known is self._policies and not known.has_merging:
            return
        for path, wait_s in await blocking.run(self._find_new_conflicts):
            self._pending[path] = _Attempt(wall.monotonic() + wait_s)
        now = wall.monotonic()
        due = ((path, one) for path, one in self._pending.items() if one.due <= now)
        submitted = []
        for path, attempt in list(islice(due, _MERGES_PER_ROUND)):
            del self._pending[path]
            began = wall.monotonic()
            try:
                submitted.append((path, attempt, await self._submit_merge(path)))
            except AeorError as error:
                self._handle_failure(path, attempt, error)
            # Use at most half of the time, so that clients have priority.
            await asyncio.sleep(min(wall.monotonic() - began, _IDLE_PAUSE_S))
        for path, attempt, commit in submitted:
            try:
                version = await blocking.await_result(commit)
            except AeorError as error:
                self._handle_failure(path, attempt, error)
            else:
                _log.info("conflict was merged", path=path, version=version.id)

    async def _submit_merge(self, path: TreePath) -> Future[Version]:
        node = self._node
        operation = await prepare_merge(node, path, by_policy=True)
        intent = Intent(write_check=node.member.write_rejection_reason_at)
        return self._repository.commit(operation, intent)

    def _handle_failure(self, path: TreePath, attempt: _Attempt, error: AeorError) -> None:
        if isinstance(error, (NotFoundError, StaleError)):
            return  # the path has changed, and the feed will report that
        _log.info("conflict was not merged", path=path, reason=error.message)
        is_final = isinstance(error, NotMergeableError)
        if not is_final or error.details["reason"] == Refusal.UNAVAILABLE:
            due = self._node.wall.monotonic() + attempt.retry_s
            self._pending[path] = _Attempt(due, min(2 * attempt.retry_s, _MAX_RETRY_S))

    def _find_new_conflicts(self) -> list[tuple[TreePath, float]]:
        """Return the conflicts to try, each with the seconds to wait first. Blocking."""
        repository = self._repository
        seq, policies = repository.head.seq, repository.policies.table
        found = []
        if policies.has_merging and repository.store.conflicts(b"", 1):
            is_known = policies is self._policies and repository.has_changes_after(self._seq)
            for path in set(self._changed_paths(seq) if is_known else self._paths_in_conflict()):
                blocking.raise_if_cancelled()
                is_merging = policies.effective_policy(path).conflicts == "merge"
                if is_merging and (wait_s := self._seconds_to_wait(path)) is not None:
                    found.append((path, wait_s))
        self._seq, self._policies = seq, policies
        return sorted(found)

    def _paths_in_conflict(self) -> Iterator[TreePath]:
        after = b""
        while keys := self._repository.store.conflicts(after, _PAGE):
            yield from (from_key(key) for key in keys if not is_system_key(key))
            after = keys[-1]

    def _changed_paths(self, up_to: int) -> Iterator[TreePath]:
        """Yield the paths that changed since the last search, or whose history did."""
        after = self._seq
        while after < up_to and (rows := self._repository.changes(after, _PAGE)):
            for row in rows:
                if not is_system_key(row.key):
                    if row.now and (row.was or row.via):  # not just created on this node
                        yield from_key(row.key)
                elif row.via and is_history_key(row.key):
                    yield from_key(history_owner_key(row.key))
            after = rows[-1].seq

    def _seconds_to_wait(self, path: TreePath) -> float | None:
        """Return when this node should merge a path; None if it should not, or need not."""
        conflict, member = self._repository.conflict(path), self._node.member
        if conflict is None or not conflict.visible.losers:
            return None
        if not member.rights.narrow_scope(ALL_PATHS).access.may_read(path):
            return None  # its peers would not accept the merge
        writers = {side.node for side in conflict.visible.sides}
        if member.node_id not in writers and not self._can_substitute(path):
            return None
        return 0 if min(writers) == member.node_id else WAIT_FOR_OTHER_NODE_S

    def _can_substitute(self, path: TreePath) -> bool:
        """Whether this node stores a file, and is not a mirror whose changes reach no peer."""
        # The event loop may change the connections.
        peers = self._node.member.connections.records()
        is_mirror = bool(peers) and not any(peer.pushes for peer in peers)
        return not is_mirror and self._repository.placement.is_placed_here(to_key(path))
