"""Detects that the store has lost changes which a desktop client has seen. Blocking.

A synced folder notices a rollback because the node has not issued its cursor. The desktop client
has no cursor, so the node keeps one on its behalf, outside the data folder:

    $XDG_STATE_HOME/aeorsync/app-positions/<hash of the node's id and its data folder>

The file is not flushed, because any unclean stop sets `ROLLBACK_MARK` anyway. That also covers a
snapshot of a running node that includes the file. A missing or damaged file proves nothing.
"""

import struct
import threading
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.core.hashing import short_hash
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.store.startup_checks import mark_possible_rollback
from aeorsync.runtime.durable import make_private_parent

_FORMAT: Final = struct.Struct(">QQ")
"""The epoch and the ``seq`` of a position in the feed."""
_NAME_DIGITS: Final = 32


class SeenPosition:
    """The newest position in the feed that a desktop client may have seen."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._position: tuple[int, int] | None = None

    def advance(self, node: Node) -> None:
        """Record the current position. If the store lacks the last one, mark it as rolled back."""
        store = node.repository
        with self._lock:
            seq = store.head.seq  # before the epoch, so that no new seq gets an old epoch
            current = store.epoch, seq
            if current == self._position:
                return
            file = _position_file(node)
            seen = self._position or (file and _read_position(file))
            if seen and not store.has_issued_seq(*seen):
                mark_possible_rollback(store)
            self._position = current
            if file:
                _write_position(file, current)


def _position_file(node: Node) -> Path | None:
    if node.state_folder is None:
        return None
    name = short_hash(ascii((node.repository.head.node, node.folder)), _NAME_DIGITS)
    return node.state_folder / "app-positions" / name


def _read_position(file: Path) -> tuple[int, int] | None:
    try:
        epoch, seq = _FORMAT.unpack(file.read_bytes())
    except OSError, struct.error:
        return None
    return epoch, seq


def _write_position(file: Path, position: tuple[int, int]) -> None:
    with suppress(OSError):  # a system service may have no home folder
        make_private_parent(file)
        file.write_bytes(_FORMAT.pack(*position))
