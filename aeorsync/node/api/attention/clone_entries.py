"""Names the ordinary files in which the disk has damaged blocks that they shared with the node.

Only a walk of the tree can find them. A node without such damage never walks.
"""

import threading
from typing import Final

from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.maintenance.scrub import find_files_with_chunks
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.attention import AttentionItem

_MAX_NAMED_FILES: Final = 5
_MIN_WALK_INTERVAL: Final = 20
"""After a commit, the tree is walked again once this multiple of the last walk's time is over."""


class DamagedOrdinaryFiles:
    """Remembers the last walk. Blocking and thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._chunks: frozenset[bytes] = frozenset()
        self._seq = 0
        self._next_walk_s = 0.0
        self._paths: list[str] = []

    def list_paths(self, node: Node, chunks: frozenset[bytes]) -> list[str]:
        """Return the files with these chunks. During another walk, return the previous result."""
        if self._lock.acquire(blocking=False):
            try:
                self._walk_if_due(node, chunks)
            except CorruptError, UnavailableError, OSError:
                pass  # keep what is known
            finally:
                self._lock.release()
        return self._paths

    def _walk_if_due(self, node: Node, chunks: frozenset[bytes]) -> None:
        seq, began_s = node.repository.head.seq, node.wall.monotonic()
        if chunks == self._chunks and (seq == self._seq or began_s < self._next_walk_s):
            return
        self._paths = sorted(find_files_with_chunks(node.repository, chunks))
        self._chunks, self._seq = chunks, seq
        walk_s = node.wall.monotonic() - began_s
        self._next_walk_s = began_s + max(_MIN_WALK_INTERVAL * walk_s, 1)


def find_clone_entry(node: Node) -> AttentionItem | None:
    """Return the entry about damaged ordinary files, if there are any. Blocking."""
    store = node.repository.store
    chunks = store.clones.damage.list_reported() if isinstance(store, EmbeddedStore) else None
    paths = node.feature_state(DamagedOrdinaryFiles).list_paths(node, chunks) if chunks else []
    if not paths:
        return None
    names = ", ".join(paths[:_MAX_NAMED_FILES]) + " and others" * (len(paths) > _MAX_NAMED_FILES)
    text = (
        f"The disk has damaged the ordinary file of {names} in the server's synced folder. Check "
        "the disk. Do not edit such a file, but replace it. If the node has a good copy, run this "
        "command on the server, in the file's directory:"
    )
    command = command_line("get", paths[0], "--force")
    return AttentionItem(id="ordinary-files-damaged", kind="damage", text=text, command=command)
