"""Guesses which uploads are synced files under new paths, so that their denials can follow.

An upload may be a file that was moved and saved (`similar_names`), or one that a restored or
lagging server still has under an earlier path. A file that waits until it is completely written
counts as an upload, because no later pass knows which files have vanished in this one.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain
from operator import attrgetter

from aeorsync.core.dicts import group_pairs
from aeorsync.folder.context import PassContext
from aeorsync.folder.ledger.registry import FolderRecord
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.local import WHOLE_FOLDER, LocalChange, LocalChanges
from aeorsync.folder.model.steps import Plan, Upload, paths_of
from aeorsync.folder.scan.same_file import find_file_moves
from aeorsync.folder.upload import similar_names
from aeorsync.folder.upload.denials import UNKNOWN_IDENTITY, announce_copies
from aeorsync.folder.upload.similar_names import MAX_CANDIDATES, Guess
from aeorsync.runtime import blocking
from aeorsync.wire.items import ItemCopy


async def announce_likely_moves(
    context: PassContext, changes: LocalChanges, plan: Plan, configured_path: str | None
) -> None:
    """Send the guesses to the server, before any of their content arrives."""
    # A move changes two paths, one of which was synced.
    may_have_moves = len(changes) > 1 and any(change.synced for change in changes.values())
    # An unchanged file is uploaded if a restored server has lost it. Empty files are left out,
    # because their hash identifies nothing.
    reuploads = group_pairs(
        (upload.synced.content, upload.path)
        for upload in plan.uploads
        if upload.synced and upload.fingerprint.size and upload.path not in changes
    )
    may_be_restored = bool(reuploads) or plan.has_lost_versions
    if not (may_have_moves or may_be_restored or plan.unreceived_moves):
        return

    def find_copies() -> list[ItemCopy]:
        guesses = [(source, target) for target, source in plan.unreceived_moves.items()]
        if reuploads:
            guesses += _guess_reupload_sources(context, reuploads)
        if plan.lost_items:
            guesses += context.ledger.items.guess_earlier_paths(plan.lost_items)
        local_moves = _guess_moves(context, changes, plan) if may_have_moves else []
        guesses += local_moves
        if plan.has_lost_versions:
            guesses += _guess_sources_before_lost_moves(context, plan, local_moves)
        if not (guesses or may_be_restored):
            return []
        if not context.ledger.journal.knows_items:
            return []
        copies = to_item_copies(context, guesses)
        absolute = context.scope.absolute
        for path, originals in plan.lost_copies.items():
            copies += (
                ItemCopy(absolute(source), created, absolute(path))
                for source, created in originals
            )
        if may_be_restored:
            copies += _guess_copies_from_outside(context, configured_path, plan, guesses)
        return copies

    await announce_copies(context.server, await blocking.run(find_copies))


def to_item_copies(context: PassContext, guesses: list[Guess]) -> list[ItemCopy]:
    """Return the guesses with the server's paths, and the identities at their old paths."""
    known = context.ledger.items.at(source for source, _ in guesses)
    # An item that has also moved on the server no longer has an identity at its old path. The
    # newest item that has left that path is used instead.
    moves = sorted(context.ledger.items.remembered_moves(), key=attrgetter("created"))
    former_identities = {move.source: move.created for move in moves}
    absolute = context.scope.absolute
    copies = []
    for source, target in guesses:
        created = known[source].created
        if created is None:
            created = former_identities.get(source, UNKNOWN_IDENTITY)
        copies.append(ItemCopy(absolute(source), created, absolute(target), is_guess=True))
    return copies


def _guess_sources_before_lost_moves(
    context: PassContext, plan: Plan, local_moves: list[Guess]
) -> list[Guess]:
    """Return the server's path and the new path of each item that was moved after a lost move.

    A restored server still has such an item, and its denials, at the path before both moves.
    """
    # Other repeated moves begin at the server's paths, where this folder may have other items.
    gone_on_both_sides = {path for path, state in plan.state_updates.items() if state is None}
    moves = set(local_moves)
    for target, source in plan.repeated_moves.items():
        if source in gone_on_both_sides:
            moves.add((source, target))
    server_paths = context.ledger.items.find_server_paths({source for source, _ in moves})
    return [
        (server_paths[source], target)
        for source, target in sorted(moves)
        if source in server_paths and server_paths[source] != target
    ]


def _guess_reupload_sources(
    context: PassContext, reuploads: Mapping[bytes, list[str]]
) -> Iterator[Guess]:
    """Yield the paths at which a restored server may still have the files that are uploaded again.

    ``reuploads`` has the paths of those files, by content hash.
    """
    # The versions in a conflict may have come from different paths. The upload states only one.
    conflicts = context.ledger.journal.conflicts
    in_conflict = (path for path in chain.from_iterable(reuploads.values()) if path in conflicts)
    yield from context.ledger.items.guess_earlier_paths(in_conflict)
    for source, change in context.ledger.each_pending():
        state = remote.decode(change)
        if state is None:
            continue
        targets = reuploads.get(state.content, [])
        if len(targets) <= MAX_CANDIDATES:
            yield from ((source, target) for target in targets if target != source)


def _guess_copies_from_outside(
    context: PassContext, configured_path: str | None, plan: Plan, guesses: list[Guess]
) -> Iterator[ItemCopy]:
    """Yield where a restored server has the uploads, if that is outside this folder.

    The backup may predate a move of this whole folder, or a move from another synced folder. An
    item may have been renamed after it arrived, so its earlier names are tried too, including
    those in ``guesses``.
    """
    records = context.ledger.journal.former_paths.all()
    former_paths = {path: [former.path] for path, former in records.items()}
    if former_synced_paths := _find_former_synced_paths(context, configured_path):
        former_paths[WHOLE_FOLDER] = former_synced_paths
    if not former_paths:
        return
    paths = {WHOLE_FOLDER, *paths_of(plan.uploads)}
    renamed = context.ledger.items.guess_earlier_paths(paths)
    not_renamed = {(path, path) for path in paths}
    sent_as_uploads = {(source, target) for target, source in plan.repeated_moves.items()}
    for source, target in {*renamed, *not_renamed, *sent_as_uploads, *guesses}:
        for moved_root in former_paths.keys() & {WHOLE_FOLDER, *local.path_and_ancestors(source)}:
            inner_path = source.removeprefix(moved_root).removeprefix("/")
            for former_path in former_paths[moved_root]:
                yield ItemCopy(
                    remote.RemoteScope.from_path(former_path).absolute(inner_path),
                    UNKNOWN_IDENTITY,
                    context.scope.absolute(target),
                    is_guess=True,
                )


def _find_former_synced_paths(context: PassContext, configured_path: str | None) -> list[str]:
    """Return the paths that this whole folder has had on the server before its current one."""
    status = FolderRecord(context.ledger.path.parent).read()
    paths = {status.path, *status.former_paths} if status else set()
    if configured_path:
        paths.add(configured_path)
    return sorted(paths - {context.scope.absolute(WHOLE_FOLDER)})


def _guess_moves(context: PassContext, changes: LocalChanges, plan: Plan) -> list[Guess]:
    """Return the possible old and new paths of the files that are uploaded now or soon."""
    waiting = [changes[path] for path in plan.paths_still_written() if path in changes]
    # Separately, so that the many files of a running copy cannot make a guess too ambiguous.
    return [
        *_guess_moves_to(context, changes, plan, plan.uploads),
        *_guess_moves_to(context, changes, plan, waiting),
    ]


def _guess_moves_to(
    context: PassContext,
    changes: LocalChanges,
    plan: Plan,
    targets: Iterable[Upload | LocalChange],
) -> Iterator[Guess]:
    """Yield the possible old paths of some targets, unless one commit moves them unchanged.

    The inode number is the best evidence, so the files that it explains are not matched by name.
    """
    unchanged_moves = plan.find_moves()
    uploads = {upload.path: upload for upload in targets if upload.path not in unchanged_moves}
    if not uploads:
        return
    explained = paths_of(unchanged_moves.values())
    guesses: list[Guess] = []
    for source, move in find_file_moves(context.root, changes).items():
        explained.add(source)
        if move.target in uploads:
            del uploads[move.target]
            guesses.append((source, move.target))
    vanished = []
    for path, change in changes.items():
        if change.fingerprint is not None or path in explained:
            continue
        if change.synced is not None and change.synced.is_file:
            vanished.append(path)
    new_files = [
        path
        for path, upload in uploads.items()
        if upload.synced is None and remote.is_file(upload.fingerprint)
    ]
    guesses += similar_names.guess_moves(vanished, new_files)
    yield from guesses
    moves = [(delete.path, target) for target, delete in unchanged_moves.items()]
    edited = {path for path, upload in uploads.items() if upload.synced and upload.synced.is_file}
    yield from similar_names.guess_saves([*moves, *guesses], uploads.keys() - edited, edited)
