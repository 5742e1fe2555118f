"""Recognizes the files that git itself has removed from a working tree, as in ``git checkout``.

Such a file is listed in the repository's index as the server still has it, and not in the index on
the disk. The earlier index must have had nothing staged, so that the repository can bring the file
back: ``git reset --hard`` also removes files that were never committed. A file that was deleted
with ``rm`` is either still listed, or never was. If anything is in doubt, no file is recognized.
"""

import os
import struct
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.root import DiskError
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.model.steps import Plan
from aeorsync.errors import CorruptError, StaleError
from aeorsync.runtime import blocking
from aeorsync.wire.limits import MIB

_INDEX_PATH: Final = ".git/index"
_MAX_INDEX_SIZE: Final = 64 * MIB
_INDEX_HEADER: Final = struct.Struct(">4sII")
_INDEX_ENTRY: Final = struct.Struct(">60xH")
"""File status and SHA-1, then flags; the name follows."""
_INDEX_EXTENSION: Final = struct.Struct(">4sI")
_CHECKSUM_SIZE: Final = 20
_HAS_MORE_FLAGS: Final = 0x4000
_NAME_LENGTH_MASK: Final = 0xFFF


def changed_indexes(plan: Plan) -> dict[str, SyncedState]:
    """Return the synced state of each git index that a plan uploads."""
    edits = (upload for upload in plan.uploads if f"/{upload.path}".endswith(f"/{_INDEX_PATH}"))
    return {upload.path: upload.synced for upload in edits if upload.synced is not None}


async def removed_by_git(
    context: PassContext, index: str, synced: SyncedState, deleted: Collection[str]
) -> set[str]:
    """Return those of the locally deleted files that git has dropped from an index."""
    top = index.removesuffix(_INDEX_PATH)
    # A repository that loses objects may not hold the files' contents any more.
    if synced.fingerprint.size > _MAX_INDEX_SIZE or any(
        path.startswith(f"{top}.git/objects/") for path in deleted
    ):
        return set()
    from aeorsync.device.folder.chunks import fetch_chunks, verify_and_unpack  # noqa: PLC0415  # slow to load

    ids = local.chunk_ids(synced.chunks)
    chunks = {chunk.id: chunk for chunk in await fetch_chunks(context, ids)}

    def compare() -> set[str]:
        with suppress(KeyError, OSError, CorruptError, StaleError, DiskError):
            old = b"".join(verify_and_unpack(chunks[one], context.root.chunking) for one in ids)
            with (
                context.root.open_parent(index) as (at, name),
                os.fdopen(at.open(name), "rb") as file,
            ):
                before = parse_index(old, needs_tree=True)
                after = parse_index(file.read(_MAX_INDEX_SIZE))
            if before is not None and after is not None:
                return {top + path for path in before - after}.intersection(deleted)
        return set()

    return await blocking.run(compare)


def parse_index(data: bytes, *, needs_tree: bool = False) -> set[str] | None:
    """Return the paths in a git index; None unless it is a whole one of version 2 or 3.

    With ``needs_tree``, also None unless the index says that the repository has a tree of all its
    entries. That is so after a commit or a checkout, until something is staged.
    """
    paths, has_tree = set(), False
    try:
        signature, version, count = _INDEX_HEADER.unpack_from(data)
        if signature != b"DIRC" or version not in {2, 3}:
            return None
        at = _INDEX_HEADER.size
        for _ in range(count):
            (flags,) = _INDEX_ENTRY.unpack_from(data, at)
            start = at + _INDEX_ENTRY.size + (2 if flags & _HAS_MORE_FLAGS else 0)
            end = data.index(b"\0", start)
            if min(end - start, _NAME_LENGTH_MASK) != flags & _NAME_LENGTH_MASK:
                return None
            paths.add(data[start:end].decode(errors="replace"))
            at += (end - at) // 8 * 8 + 8
        while at < len(data) - _CHECKSUM_SIZE:
            name, size = _INDEX_EXTENSION.unpack_from(data, at)
            if not name[:1].isupper():  # a split or sparse index does not list all paths
                return None
            at += _INDEX_EXTENSION.size
            has_tree |= name == b"TREE" and data.startswith(b"\0%d " % count, at)
            at += size
    except struct.error, ValueError:
        return None
    return paths if at == len(data) - _CHECKSUM_SIZE and (has_tree or not needs_tree) else None
