"""Tells the oracle what a node has seen when it rewrites versions from the future.

No step causes this write. The node replaces each such version with one that has the same state and
the same conflicts. The new version has therefore seen the old one, and none of those beside it.
"""

from contextlib import AbstractContextManager
from unittest.mock import patch

from aeorsync.core.hlc import is_too_far_ahead
from aeorsync.core.merge import is_same_state
from aeorsync.core.versions import Version
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.maintenance import future_versions
from tools.simulation.history import BrokenError, History


def claim_rewrites(history: History) -> AbstractContextManager[object]:
    """Record a claim in ``history`` for each rewrite inside the `with` block."""
    rewrite = future_versions._rewrite_versions

    def rewrite_and_claim(keys: list[bytes], node: int | None, draft: Draft) -> int:
        before = {key: _versions(draft, key) for key in keys}
        count = rewrite(keys, node, draft)
        for key, versions in before.items():
            future = [
                version
                for version in versions
                if is_too_far_ahead(version.stamp, draft.now_ms) and node in {None, version.node}
            ]
            written = [version for version in _versions(draft, key) if version not in versions]
            _claim(history, key, future, written)
        return count

    return patch.object(future_versions, "_rewrite_versions", rewrite_and_claim)


def _versions(draft: Draft, key: bytes) -> list[Version]:
    """Return the versions at a key in rank order, which a rewrite has to preserve."""
    entry = draft.entry(key)
    return sorted(entry.versions if entry else (), key=lambda version: version.rank)


def _claim(history: History, key: bytes, future: list[Version], written: list[Version]) -> None:
    if len(future) != len(written) or not all(map(is_same_state, future, written, strict=True)):
        # The node would only log an exception, so the run fails at the end of the step instead.
        error = BrokenError(f"the future versions of {key!r} were not rewritten as they were")
        history.broken = history.broken or error
        return
    for old, new in zip(future, written, strict=True):
        history.claims[new.dot] = history.closure([old.dot])
