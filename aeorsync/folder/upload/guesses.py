"""Guesses which uploads continue a synced file, so that the server extends its denials to them.

A file that was renamed and then saved by an editor has another name, inode and content. Any new
file that resembles a vanished one may therefore be that file. A wrong guess only hides a file from
those who were denied the other.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from operator import attrgetter
from posixpath import splitext
from typing import Final

from aeorsync.core.dicts import group_pairs
from aeorsync.errors import DeniedError, DiskFullError, InvalidFieldError, NotFoundError
from aeorsync.folder.context import PassContext
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.local import LocalChanges
from aeorsync.folder.model.steps import Plan, Upload, paths_of
from aeorsync.folder.scan.same_file import find_file_moves
from aeorsync.runtime import blocking
from aeorsync.wire.items import ItemCopy

_MAX_CANDIDATES: Final = 10
"""A resemblance that more files share is no evidence."""


async def announce_likely_moves(
    context: PassContext, changes: LocalChanges, plan: Plan, configured_path: str | None
) -> None:
    """Tell the server of the guesses, before any of their content arrives."""
    may_have_moves = len(changes) > 1 and any(change.synced for change in changes.values())
    repeated = group_pairs(
        (upload.synced.content, upload.path)
        for upload in plan.uploads
        if upload.synced and upload.fingerprint.size and upload.path not in changes
    )

    def find_copies() -> list[ItemCopy]:
        pairs = list(_guess_lost_copies(context, repeated)) if repeated else []
        if plan.lost_items:
            pairs += context.ledger.items.guess_earlier_paths(plan.lost_items)
        if may_have_moves:
            pairs += _guess_moves(context, changes, plan)
        if not ((pairs or repeated) and context.ledger.journal.knows_items):
            return []
        known = context.ledger.items.at(source for source, _ in pairs)
        # A file that has also moved on the server no longer has an identity at its old path.
        moves = sorted(context.ledger.items.remembered_moves(), key=attrgetter("created"))
        former = {move.source: move.created for move in moves}
        absolute = context.scope.absolute
        copies = []
        for source, target in pairs:
            created = known[source].created or former.get(source, 0)
            copies.append(ItemCopy(absolute(source), created, absolute(target), is_guess=True))
        if repeated and configured_path and configured_path != absolute(""):
            copies += _guess_copies_from(context, configured_path, plan)
        return copies

    if may_have_moves or repeated or plan.lost_items:
        # An older node knows no guesses. One that takes no writes refuses the uploads too.
        with suppress(DeniedError, DiskFullError, InvalidFieldError, NotFoundError):
            await context.server.announce_copies(await blocking.run(find_copies))


def _guess_lost_copies(
    context: PassContext, repeated: Mapping[bytes, list[str]]
) -> Iterator[tuple[str, str]]:
    """Yield where a restored server has the contents of the files that it has lost, with those."""
    # A conflict can hold several items, but the upload states the old path of only one.
    conflicts = context.ledger.journal.conflicts
    in_conflict = (path for paths in repeated.values() for path in paths if path in conflicts)
    yield from context.ledger.items.guess_earlier_paths(in_conflict)
    for source, change in context.ledger.pending():
        state = remote.decode(change)
        targets = repeated.get(state.content, []) if state else []
        if len(targets) <= _MAX_CANDIDATES:
            yield from ((source, target) for target in targets if target != source)


def _guess_copies_from(context: PassContext, former_path: str, plan: Plan) -> Iterator[ItemCopy]:
    """Yield where a restored server has the uploads if it has lost the synced path's own move."""
    former = remote.RemoteScope.from_path(former_path)
    paths = {"", *paths_of(plan.uploads)}
    renamed = context.ledger.items.guess_earlier_paths(paths)
    for source, target in renamed | {(path, path) for path in paths}:
        yield ItemCopy(former.absolute(source), 0, context.scope.absolute(target), is_guess=True)


def _guess_moves(
    context: PassContext, changes: LocalChanges, plan: Plan
) -> Iterator[tuple[str, str]]:
    """Yield the possible old and new paths of files, unless one commit moves them unchanged."""
    unchanged = plan.find_moves()
    uploads = {upload.path: upload for upload in plan.uploads if upload.path not in unchanged}
    if not uploads:
        return
    explained = paths_of(unchanged.values())
    for source, move in find_file_moves(context.root, changes).items():
        explained.add(source)
        if uploads.pop(move.target, None):
            yield source, move.target
    yield from _guess_backups(uploads)
    vanished = [
        path
        for path, change in changes.items()
        if change.fingerprint is None and path not in explained
        if change.synced is not None and change.synced.is_file
    ]
    if vanished:
        yield from _guess_by_name(vanished, uploads)


def _guess_by_name(
    vanished: list[str], uploads: Mapping[str, Upload]
) -> Iterator[tuple[str, str]]:
    """Yield each vanished file with the new files whose paths resemble its own."""
    by_trait: defaultdict[tuple[str, ...], list[str]] = defaultdict(list)
    for path, upload in uploads.items():
        if upload.synced is None and upload.fingerprint.is_file:
            for trait in _traits(path):
                by_trait[trait].append(path)
    for source in vanished:
        name, neighbor, extension = (by_trait[trait] for trait in _traits(source))
        groups = [name, neighbor]
        if not (name or neighbor) and len(vanished) <= _MAX_CANDIDATES:
            groups = [extension]
        for group in groups:
            if len(group) <= _MAX_CANDIDATES:
                yield from ((source, target) for target in group)


def _guess_backups(uploads: Mapping[str, Upload]) -> Iterator[tuple[str, str]]:
    """Yield the saved files with their backups, which after two saves are not the synced files."""
    saved = {path for path, up in uploads.items() if up.synced and up.synced.is_file}
    for path in uploads.keys() - saved:
        for source in saved & {splitext(path)[0], path.rstrip("~0123456789")}:
            yield source, path


def _traits(path: str) -> list[tuple[str, ...]]:
    """Return what a file keeps when it is moved, when it is renamed, and when it is both."""
    extension = splitext(path)[1]
    return [
        ("name", local.name(path)),
        ("neighbor", local.parent(path), extension),
        ("extension", extension),
    ]
