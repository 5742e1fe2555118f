"""Sends each directory that the user has renamed to the server as one request.

The server then also moves what this folder lacks: deselected, undownloaded and newer contents. If
it refuses, the plan uploads and deletes the files one by one.
"""

from collections.abc import Collection, Container, Iterator, Mapping
from typing import Final

from aeorsync.core.modes import missing_read_bits
from aeorsync.core.temporary_names import is_in_trash, is_temporary
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    DiskFullError,
    LockedError,
    NotFoundError,
)
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk.file_content import read_modes
from aeorsync.folder.ledger.items import Identities
from aeorsync.folder.local_checks.exclusions import remote_private_folders
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.local import LocalChange
from aeorsync.folder.moves import detection
from aeorsync.folder.moves.records import PathMap
from aeorsync.folder.plan.withheld import withheld_predicate
from aeorsync.runtime import blocking
from aeorsync.wire.blobs import CommitFolder, CommitRequest
from aeorsync.wire.headers import format_mode

REFUSALS: Final = (
    BadRequestError,
    ConflictError,
    DeniedError,
    DiskFullError,
    LockedError,
    NotFoundError,
)


def find_outdated_renames(
    context: PassContext, changes: Mapping[str, LocalChange]
) -> dict[str, str]:
    """Return the renamed files that someone else has edited, with their new paths. Blocking."""
    ledger = context.ledger
    edited = ledger.pending_among(changes) - ledger.conflicted_paths()
    return {
        source: target
        for source, target in detection.find_moved_files(context, changes, edited)
        if target and not (is_temporary(target) or is_in_trash(target))  # a save, or a deletion
    }


async def send_renames(
    context: PassContext, moved: Mapping[str, str | None], attempted: set[tuple[str, str]]
) -> set[str]:
    """Send the renames that can be made now, and return the old paths of those that were made.

    ``moved`` has the new paths, or None for a deleted directory. ``attempted`` collects the
    renames of one pass, which are not sent again.
    """
    sent = set[str]()
    while ready := await blocking.run(
        lambda: list(_ready_renames(context, moved, sent, attempted))
    ):
        for source, created, target in ready:
            attempted.add((source, target))
            context.urgent_changes.own_paths.update((source, target))
            if await send_rename(context, source, created, target, sent):
                sent.add(source)
    return sent


async def send_rename(
    context: PassContext, source: str, created: int, target: str, vacated: Collection[str] = ()
) -> bool:
    """Move an item on the server. Return False if the server refuses.

    ``vacated`` are synced directories that the server no longer has at their paths.
    """
    absolute = context.scope.absolute
    try:
        if parents := await blocking.run(_new_restricted_parents, context, target, vacated):
            await context.server.commit(CommitRequest(folders=parents))
        await context.server.move_item(absolute(source), created, absolute(target))
    except REFUSALS:
        return False
    return True


def _ready_renames(
    context: PassContext,
    moved: Mapping[str, str | None],
    sent: set[str],
    attempted: Container[tuple[str, str]],
) -> Iterator[tuple[str, int, str]]:
    """Yield the old path, the identity and the new path of the renames that can be sent."""
    ledger = context.ledger
    renames = {source: target for source, target in moved.items() if target is not None}
    carried = PathMap(renames)
    # What is in a renamed directory gets its turn when that directory's records have moved.
    outermost = {
        source: target
        for source, target in renames.items()
        if carried.get(local.parent(source)) is None and (source, target) not in attempted
    }
    parents = local.ancestor_folders(outermost.values())
    known = ledger.items.at({"", *outermost, *outermost.values(), *parents})
    displaced = {path for path, both in known.items() if both.created != both.reported}
    private, is_withheld = remote_private_folders(ledger, parents), withheld_predicate(ledger)
    for source, target in outermost.items():
        above = {*local.path_and_ancestors(target)}
        is_vacated = not sent.isdisjoint(above)
        is_taken = known.get(target, Identities()).reported is not None and not is_vacated
        # The server must not put it into the directory that used to have a parent's name.
        is_parent_other = not is_vacated and bool(above & moved.keys())
        created, pending = known.get(source, Identities()).created, ledger.pending_at(source)
        is_directory = remote.is_folder(ledger.synced_state(source))
        if pending and remote.is_folder(remote.decode(pending)) != is_directory:
            continue  # the identity is that of another kind of item, which has this name there
        is_blocked = is_taken or is_parent_other or not above.isdisjoint(private)
        is_blocked = is_blocked or is_withheld(target, is_directory)
        if created is not None and not is_blocked and displaced.isdisjoint({"", source, *above}):
            yield source, created, target


def _new_restricted_parents(
    context: PassContext, target: str, vacated: Collection[str]
) -> list[CommitFolder]:
    """Return the new directories above a path that the server would create too permissively."""
    parents = [
        path
        for path in sorted(local.ancestor_folders([target]))
        if context.ledger.synced_state(path) is None
        or any(up in vacated for up in local.path_and_ancestors(path))
    ]
    modes = read_modes(context.root, parents) or {}
    return [
        CommitFolder(
            path=context.scope.absolute(path), mode=format_mode(is_executable=True, closed=closed)
        )
        for path, mode in modes.items()
        if (closed := missing_read_bits(mode))
    ]
