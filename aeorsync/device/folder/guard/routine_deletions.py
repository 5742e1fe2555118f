"""Recognizes the deletions of everyday work, which the mass-deletion guard does not count.

    deleted file                          does not count if
    ------------                          -----------------
    any                                   its content arrives at another path, or did so today
    any                                   the node has it unchanged where this folder cannot see it
    in ``.git/objects`` or ``.git/refs``  a pack or ``packed-refs`` has just arrived and is still
                                          there: ``git gc`` has moved it into that file
    in ``node_modules`` and the like      always: a program makes it again

The first two rows are rule *a move is not a deletion*. They compare contents, because ransomware
also renames the files that it encrypts. A strict limit does not trust the node for the second.

Deleting a whole repository deletes its packs too, so all of its files count. For the files that
``git checkout`` removes, see `git_checkouts`.
"""

from collections.abc import Collection, Container, Iterable, Mapping
from functools import cache
from typing import Final

from aeorsync.core.dicts import group_pairs
from aeorsync.core.regexes import lazy_regex
from aeorsync.core.versions import EMPTY_CONTENT_HASH
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Side
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.scan import same_file

_CACHE_NAMES: Final = frozenset(("node_modules", "__pycache__", ".venv", ".tox"))
_CACHE_TAG: Final = "CACHEDIR.TAG"
"""Cargo, pytest and other tools mark their output directories with this file."""
_GIT_PACK_PATTERN: Final = lazy_regex(
    r"(.*\.git/(?:modules/.+/)?)(?:(objects)/pack/[^/]+\.pack|packed-refs)"
)
_PACK_GRACE_PERIOD_MS: Final = 600_000
"""How long after a pack has arrived the files that it replaces may be deleted."""
_MAX_COPIES: Final = 8
"""Maximum number of files with equal content that are searched for a renamed file."""


def find_moves(
    ledger: Ledger,
    deleted: Mapping[str, bytes],
    arriving: Mapping[bytes, str],
    changing: Container[str],
) -> dict[str, str]:
    """Return the new path of each deleted file that was only moved. Blocking.

    Args:
        ledger: The folder's ledger.
        deleted: The content of each deleted file, by path.
        arriving: The paths that this pass writes on the same side, by content.
        changing: Paths that may not keep their synced content.
    """

    def new_path(content: bytes) -> str | None:
        if content in arriving or content == EMPTY_CONTENT_HASH:
            return arriving.get(content)
        copies = (path for path, _ in ledger.find_by_content(content, _MAX_COPIES))
        return next(
            (x for x in copies if x not in changing and ledger.recent.find_addition(x)), None
        )

    # Lookups are cheaper in this order (`ledger.content_index`).
    new_paths = {content: new_path(content) for content in sorted(set(deleted.values()))}
    return {path: new for path, content in deleted.items() if (new := new_paths[content])}


def find_moved_on_disk(context: PassContext, plan: Plan, paths: Container[str]) -> set[str]:
    """Return those of some deletions on the server whose very files have new paths. Blocking.

    A likely match is enough. The user has deleted each of the ``paths``, and its content is at
    another path, so a wrong guess loses nothing. On a disk without birth times, requiring
    certainty would put files back into a share that their user has taken out of it.
    """
    uploads = group_pairs(
        (upload.fingerprint.inode, (upload.path, upload.fingerprint)) for upload in plan.uploads
    )

    def is_moved(path: str, synced: local.SyncedState) -> bool:
        copies = context.ledger.find_by_content(synced.content, same_file.MAX_DUPLICATES)
        candidates = [
            *uploads.get(synced.fingerprint.inode, ()),
            *((copy, state.fingerprint) for copy, state in copies if copy != path),
        ]
        old = (path, synced.fingerprint)
        return any(same_file.is_same_file(context.root, old=old, new=new) for new in candidates)

    return {
        delete.path
        for delete in plan.remote_deletes
        if delete.path in paths and is_moved(delete.path, delete.synced)
    }


def find_regenerable(
    context: PassContext, side: Side, deleted: Collection[str], written: Iterable[str]
) -> set[str]:
    """Return the deleted files that git has packed or that a program regenerates. Blocking.

    ``written`` are the paths that this pass writes on the ``side`` on which it deletes.
    """
    ledger = context.ledger

    def is_there(pack: str) -> bool:
        if side is Side.REMOTE:
            return context.root.exists(pack)
        change = ledger.pending_at(pack)
        return ledger.synced_state(pack) is not None if change is None else bool(change)

    @cache
    def is_cache(directory: str) -> bool:
        if not directory:
            return False
        tag = local.join(directory, _CACHE_TAG)
        return (
            local.name(directory) in _CACHE_NAMES
            or ledger.synced_state(tag) is not None
            or ledger.journal.tombstones.is_recent(tag, context.began_ns)
            or is_cache(local.parent(directory))
        )

    packed: tuple[str, ...] = ()
    if any(".git/" in path for path in deleted):
        recent = ledger.recent.added_since(context.began_ns // 1_000_000 - _PACK_GRACE_PERIOD_MS)
        packs = (path for path in (*written, *recent) if is_git_pack(path) and is_there(path))
        packed = packed_directories(packs)
    return {path for path in deleted if path.startswith(packed) or is_cache(local.parent(path))}


def is_git_pack(path: str) -> bool:
    """Whether git replaces many small files by this one."""
    return (
        path.endswith((".pack", "packed-refs")) and _GIT_PACK_PATTERN.fullmatch(path) is not None
    )


def packed_directories(paths: Iterable[str]) -> tuple[str, ...]:
    """Return the directories, with a final slash, whose files the packs among some paths hold."""
    matches = filter(None, map(_GIT_PACK_PATTERN.fullmatch, paths))
    return tuple({f"{found[1]}{found[2] or 'refs'}/" for found in matches})
