"""Replaces versions whose stamps are in the future.

Other nodes reject a version whose stamp is far ahead of their clocks. A node writes such versions
while its own clock is far ahead. Once the clock is correct, the node replaces each of them with a
new version that has the same content, the same conflicts and a current stamp.

Finding these versions requires a scan of all tree entries. The node scans only if the head's stamp
is still ahead, or if the writer has recorded that it reverted to a lower stamp
(`HAS_FUTURE_STAMPS`).
"""

from collections.abc import Iterator
from functools import partial
from itertools import chain, islice
from typing import Final

from aeorsync.core import hlc
from aeorsync.core.paths import from_key
from aeorsync.core.versions import Version, decode_entry
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import state_of
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import HAS_FUTURE_STAMPS
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime.clock import WallClock

_BATCH: Final = 500


def may_have_future_versions(repository: Repository, wall: WallClock) -> bool:
    """Whether versions with future stamps may exist. Blocking."""
    now_ms = wall.now_ms()
    if now_ms < hlc.EARLIEST_MS:
        return False  # after a power cut the clocks of all nodes may be years behind
    is_last = hlc.is_too_far_ahead(repository.head.stamp, now_ms)
    return is_last or bool(HAS_FUTURE_STAMPS.read(repository))


def rewrite_future_versions(
    repository: Repository, wall: WallClock, node: int | None = None
) -> int:
    """Replace all versions with future stamps, and return their number.

    Other nodes must agree with ``wall``, because a wrong clock would replace correct versions. If
    ``node`` is given, only the versions written by that node are replaced. Blocking; durable on
    return.
    """
    now_ms = wall.now_ms()
    count = 0
    with repository.view() as view:
        found = _keys_with_future_versions(view, now_ms, node)
        while keys := list(islice(found, _BATCH)):
            count += repository.commit(partial(_rewrite_versions, keys, node)).result()
    if node is None:
        HAS_FUTURE_STAMPS.remove(repository)
    return count


def _keys_with_future_versions(view: View, now_ms: int, node: int | None) -> Iterator[bytes]:
    for key, data in chain(view.walk(system=True), view.tombstones(system=True)):
        if any(_needs_rewrite(version, now_ms, node) for version in decode_entry(data).versions):
            yield key


def _rewrite_versions(keys: list[bytes], node: int | None, draft: Draft) -> int:
    count = 0
    for key in keys:
        entry = draft.entry(key)
        versions = () if entry is None else entry.versions
        # Rewrite in rank order, so that the winning version does not change.
        for version in sorted(versions, key=lambda version: version.rank):
            if _needs_rewrite(version, draft.now_ms, node):
                draft.write(from_key(key), state_of(version), version.context)
                count += 1
    return count


def _needs_rewrite(version: Version, now_ms: int, node: int | None) -> bool:
    is_ahead = hlc.is_too_far_ahead(version.stamp, now_ms)
    return is_ahead and node in {None, version.node}
