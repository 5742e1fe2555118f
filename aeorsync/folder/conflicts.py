"""Maintains conflict copies: local files that contain the losing versions of a path.

    losing version          local copy                action
    --------------          ----------                ------
    recorded                unchanged                 none
    recorded                edited or deleted         `push_copy_edits` updates the server
    not recorded            name and content match    adopt the file: the ledger was lost,
                                                      or an edit gave the version a new ID
    not recorded            none                      write the copy
    from another server     in another ledger         none: that ledger manages the copy
    a deletion              -                         count it, since it has no content
    no longer exists        unchanged                 delete the copy: the conflict is resolved
    no longer exists        edited                    `push_copy_edits` uploads it as a version

A conflict copy is never uploaded as a separate file, and each version has at most one copy.

Editing a copy replaces its version and no other. The same commit resubmits the visible version, so
that it stays visible. Deleting a copy discards its version.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import Final

from msgspec.structs import replace

from aeorsync.core.copy_names import copy_name, looks_like_copy, may_show
from aeorsync.core.versions import Kind
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    ConflictError,
    DeniedError,
    FullError,
    NotFoundError,
    PreconditionError,
    StaleError,
)
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk.directory import Directory
from aeorsync.folder.disk.file_content import content_of, modes_of
from aeorsync.folder.disk.root import LostError
from aeorsync.folder.download.large_files import fetch_file
from aeorsync.folder.download.placing import Placer
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.events import Conflicted, Settled, Uploaded, Why
from aeorsync.folder.model.local import NOWHERE, Agreed, Copy, Fingerprint, Found
from aeorsync.folder.model.remote import Loser, RemoteState
from aeorsync.folder.model.steps import Download, EditCopy, Upload
from aeorsync.folder.upload.large_files import send_file, tell_refused
from aeorsync.folder.upload.push import commit_file
from aeorsync.runtime import bridge
from aeorsync.runtime.disk.open_files import entries
from aeorsync.wire.blobs import CommitDelete, CommitFile, CommitLink, CommitRequest

_ANY: Final = -1
"""A wildcard that matches any inode."""
_REFUSALS: Final = (
    BadRequestError,
    ConflictError,
    DeniedError,
    FullError,
    NotFoundError,
    PreconditionError,
)


async def show(
    work: PassContext, placer: Placer, shown: Mapping[str, RemoteState | None], *, pushes: bool
) -> None:
    """Update the conflict copies of the given paths to match the remote changes.

    With ``pushes``, conflicts whose versions all have the same content are resolved instead.
    """
    for path, told_now in shown.items():
        agreed = await bridge.run(work.ledger.agreed, path)
        version = None if agreed is None else agreed.version
        if pushes and told_now and told_now.losers and await _merge(work, path, told_now):
            continue
        if version == (None if told_now is None else told_now.version):
            losers = () if told_now is None else told_now.losers
            await _Showing(work, placer, path, losers).run()


async def _merge(work: PassContext, path: str, told: RemoteState) -> bool:
    """Resolve the conflict at a path if all its versions have the same content.

    Two users who add the same photos at the same time create two versions of each. The versions
    differ if only one is executable, for example after a stay on a disk without permissions. That
    does not justify two files, so the executable version is kept.

    Returns:
        Whether no conflict copy is needed. The next pass learns which version was kept.
    """
    state = told.kind, told.content
    if told.kind == Kind.DIRECTORY or not all(
        (one.kind, one.content) == state and not one.deleted for one in told.losers
    ):
        return False
    versions: tuple[RemoteState | Loser, ...] = (told, *told.losers)
    pick = next((one.version for one in versions if one.executable), told.version)
    try:
        await work.server.resolve(work.scope.absolute(path), pick, told.etag or None)
    except (NotFoundError, PreconditionError):
        pass  # another client resolved it first, or has written since
    except (BadRequestError, DeniedError):
        return False
    work.rest.has_news = True
    return True


def take_up(
    work: PassContext, founds: dict[str, Found], waiting: Iterable[tuple[str, bytes]]
) -> None:
    """Recognize conflict copies among new local files, so they are not uploaded. Blocking.

    The copies are removed from ``local_changes``.
    """
    new = [one for one in founds.values() if one.was is None and one.copy is None]
    copies = [one.path for one in new if looks_like_copy(local.name(one.path))]
    if not copies:
        return
    changes = {path: remote.decode(row) for path, row in waiting}
    others = cache(partial(_of_other_pairs, work))  # read once, if at all
    for copy in copies:
        here = founds[copy].fingerprint
        if here is None or here.kind is Kind.DIRECTORY or changes.get(copy) is not None:
            continue  # the server has an ordinary file with this name
        names = {(local.name(copy), inode) for inode in (here.inode, _ANY)}
        if _shows_one(work, copy, here, changes) or not others().isdisjoint(names):
            del founds[copy]


def _shows_one(
    work: PassContext, copy: str, here: Fingerprint, changes: Mapping[str, RemoteState | None]
) -> bool:
    """Record a file as the copy of a losing version that has none. Return whether it matched."""
    folder, name = local.parent(copy), local.name(copy)
    for path, told in changes.items():
        if told is None or not told.losers or local.parent(path) != folder:
            continue
        if not may_show(name, local.name(path)):
            continue
        known = {one.version for one in work.ledger.copies_of(path).values()}
        for loser in told.losers:
            if loser.version in known or not (_is_visible(loser) and _may_be(here, loser)):
                continue
            with suppress(AeorError), work.root.at(copy) as (held, _):
                if content_of(held, name, here.kind) == loser.content:
                    work.ledger.add_copy(copy, loser.copy(path, here))
                    return True
    return False


def _of_other_pairs(work: PassContext) -> set[tuple[str, int]]:
    """Return the names and inodes of the conflict copies that other synced folders manage.

    The same folder may be synced with several servers. In that case the inode is `_ANY`, because
    disks may change it. The other synced folder may also be inside this one, or contain it.
    """
    ours, found = work.ledger.path, set[tuple[str, int]]()
    for ledger in ours.parent.parent.glob(f"*/{ours.name}"):
        if ledger == ours:
            continue
        # Skip ledgers that are damaged or have another format version.
        with suppress(AeorError), Ledger(ledger, only_reads=True) as other:
            is_same = other.journal.root == str(work.root.id)
            found.update(
                (local.name(path), _ANY if is_same else one.fingerprint.inode)
                for path, one in other.copies().items()
            )
    return found


class _Showing:
    def __init__(
        self, work: PassContext, placer: Placer, path: str, losers: Sequence[Loser]
    ) -> None:
        self._work = work
        self._placer = placer
        self._path = path
        self._losers = losers
        self._folder = local.parent(path)

    async def run(self) -> None:
        known = _written(await bridge.run(self._work.ledger.copies_of, self._path))
        by_version = {copy.version: path for path, copy in known.items()}
        versions = {loser.version for loser in self._losers}
        spare = {path: copy for path, copy in known.items() if copy.version not in versions}
        names = [
            by_version.get(loser.version)
            or await bridge.run(self._adopt, loser, spare)
            or await self._write(loser)
            for loser in filter(_is_visible, self._losers)
        ]
        is_done = await bridge.run(self._drop, spare) and all(names)
        was_noted = await bridge.run(self._note, is_done=is_done)
        if self._losers:
            self._work.report(Conflicted(self._path, tuple(sorted(filter(None, names)))))
        elif was_noted:
            self._work.report(Settled(self._path))

    def _note(self, *, is_done: bool) -> bool:
        """Record whether the path is in conflict. Return whether it was in conflict before."""
        conflicts = self._work.ledger.journal.conflicts
        was_noted = self._path in conflicts
        deletions = sum(loser.deleted for loser in self._losers)
        conflicts.update({self._path: deletions if self._losers else None})
        if is_done:
            self._work.ledger.clear_pending([self._path])
        return was_noted

    def _adopt(self, loser: Loser, spare: dict[str, Copy]) -> str | None:
        """Return the path of an existing file that contains this version, and record it."""
        ledger = self._work.ledger
        for path, copy in spare.items():
            if copy.content == loser.content:
                del spare[path]
                touched = self._touch(path, copy.fingerprint, loser)
                ledger.add_copy(path, loser.copy(self._path, touched))
                return path
        with suppress(AeorError), self._work.root.at(self._path) as (folder, original):
            taken = _written(ledger.copies_in(self._folder))
            for name in _entries(folder.handle, original):
                path, here = local.join(self._folder, name), folder.look(name)
                if path in taken or here is None or not _may_be(here, loser):
                    continue
                if ledger.agreed(path) is not None and ledger.change_of(path) != b"":
                    continue  # the server has an ordinary file with this name
                if content_of(folder, name, here.kind) == loser.content:
                    ledger.add_copy(path, loser.copy(self._path, here))
                    ledger.forget([path])
                    return path
        return None

    def _touch(self, path: str, here: Fingerprint, loser: Loser) -> Fingerprint:
        """Give a copy the times and the mode of its version, unless it was edited."""
        wanted = loser.mtime_ns, loser.executable
        closed = loser.closed if self._work.root.has_modes else 0
        is_as_wanted = (here.mtime_ns, here.executable) == wanted and not closed
        if here.kind is Kind.FILE and not is_as_wanted:
            with suppress(AeorError), self._work.root.at(path) as (folder, name):
                return folder.touch(name, here, wanted[0], executable=wanted[1], closed=closed)
        return here

    async def _write(self, loser: Loser) -> str | None:
        """Write the copy of a version, and return its path; None when that failed."""
        taken = await bridge.run(self._taken)
        if taken is None:
            return None
        name = copy_name(local.name(self._path), loser.version, loser.updated, taken)
        path = local.join(self._folder, name)
        shown = RemoteState(
            loser.kind,
            loser.content,
            loser.size,
            loser.chunks,
            loser.executable,
            loser.mtime_ns,
            loser.etag,
            loser.version,
            closed=loser.closed,
        )
        # Store it first: after a crash, an unknown copy would count as a new file of the user.
        announced = loser.copy(self._path, NOWHERE)
        await bridge.run(self._work.ledger.add_copy, path, announced)
        if (placed := await self._place(Download(path, shown, None, None))) is not None:
            copy = loser.copy(self._path, placed.fingerprint)
            await bridge.run(self._work.ledger.add_copy, path, copy)
            return path
        await bridge.run(self._work.ledger.drop_copy, path)
        return None

    async def _place(self, take: Download) -> Agreed | None:
        if take.told.kind == Kind.SYMLINK:
            return (await bridge.run(self._placer.make_links, [take])).get(take.path)
        return await fetch_file(self._work, self._placer, take)

    def _taken(self) -> set[str] | None:
        try:
            with self._work.root.at(self._path) as (folder, original):
                here = set(_entries(folder.handle, original))
        except LostError:
            return None
        # The name of a copy that was just deleted stays reserved for its version.
        written = _written(self._work.ledger.copies_in(self._folder))
        return here | {local.name(path) for path in written}

    def _drop(self, spare: dict[str, Copy]) -> bool:
        """Delete the copies of versions that no longer exist, unless they were edited.

        Returns:
            Whether all copies were deleted. A copy whose fingerprint changed is scanned again,
            because only a scan can determine whether the user edited it or only touched it.
        """
        changed, refused = [], False
        for path, copy in spare.items():
            try:
                with self._work.root.at(path) as (folder, name):
                    if (here := folder.look(name)) is not None:
                        self._require_as_written(folder, path, copy, here)
                        folder.remove(name, here)
                        folder.sync()
            except LostError:
                pass
            except StaleError:
                changed.append(path)
                continue
            except AeorError as error:
                self._work.trouble(path, Why.DISK, error.message)
                refused = True
                continue
            self._work.ledger.drop_copy(path)
        if changed:
            self._work.rest.again.update(changed, (self._path,))
        return not (changed or refused)

    def _require_as_written(
        self, folder: Directory, path: str, copy: Copy, here: Fingerprint
    ) -> None:
        """Raise `StaleError` if a copy was edited. Read it if timestamps are unreliable."""
        if here == copy.fingerprint:
            if self._work.root.has_sure_dates:
                return
            if content_of(folder, local.name(path), here.kind) == copy.content:
                return
            # Reset the ctime, so that the next scan sees a change and reads the file.
            self._work.ledger.add_copy(path, replace(copy, fingerprint=here._replace(ctime_ns=0)))
        raise StaleError("it was edited")


def _written(copies: dict[str, Copy]) -> dict[str, Copy]:
    return {path: copy for path, copy in copies.items() if not copy.is_announced}


def _is_visible(loser: Loser) -> bool:
    return not loser.deleted and loser.kind != Kind.DIRECTORY


def _entries(handle: int, original: str) -> list[str]:
    """Return the names in a folder that may be copies of a file."""
    return sorted(entry.name for entry in entries(handle) if may_show(entry.name, original))


def _may_be(here: Fingerprint, loser: Loser) -> bool:
    return here.kind == loser.kind and (here.kind is Kind.SYMLINK or here.size == loser.size)


async def push_edits(
    work: PassContext, edits: Iterable[EditCopy], *, pushes: bool, deletes: bool
) -> None:
    """Send edits and deletions of conflict copies to the server, if the options allow it."""
    for edit in edits:
        if not (deletes if edit.found.fingerprint is None else pushes):
            text = "this conflict copy was changed locally, but local changes are not uploaded"
            work.trouble(edit.found.path, Why.LOCAL_CHANGE, text)
            continue
        try:
            if edit.found.fingerprint is None:
                await _give_up(work, edit)
            else:
                await _edit(work, edit)
        except StaleError:
            work.rest.again.add(edit.found.path)
        except _REFUSALS as error:
            tell_refused(work, edit.found.path, error)


async def _give_up(work: PassContext, edit: EditCopy) -> None:
    agreed = await bridge.run(work.ledger.agreed, edit.path)
    path = work.scope.absolute(edit.path)
    if agreed is None:
        # No version is visible locally, so delete this one directly. Discarding it would commit
        # the visible version again under a new ID, and that version may be deleted next.
        await _delete(work, path, edit.copy)
        work.stats.deleted_remote += 1
    elif agreed.version != edit.copy.version:
        # If the IDs are equal, the user chose this version by moving the copy over the file, and
        # the server may have recognized it by its content.
        await _drop(work, path, edit)
        work.stats.deleted_remote += 1
    await bridge.run(work.ledger.drop_copy, edit.found.path)
    work.rest.has_news = True
    if await bridge.run(work.ledger.change_of, edit.found.path):
        # The server has an ordinary file under the copy's name, which can be downloaded now.
        work.rest.again.add(edit.found.path)


async def _drop(work: PassContext, path: str, edit: EditCopy) -> None:
    try:
        await work.server.give_up(path, edit.copy.version)
    except NotFoundError:
        # Another client discarded it, or this key may not. In that case, download the copy again.
        if edit.path not in work.shows and not edit.copy.is_announced:
            await bridge.run(setattr, work.ledger.journal, "cursor", None)
    except ConflictError:
        # The previously visible version is gone, so this version is the visible one now.
        await _delete(work, path, edit.copy)


async def _delete(work: PassContext, path: str, copy: Copy) -> None:
    gone = CommitDelete(path=path, base=copy.etag)
    await work.server.commit(CommitRequest(deletes=[gone]))


async def _edit(work: PassContext, edit: EditCopy) -> None:
    found = edit.found
    here = found.fingerprint
    if here is None or here.kind is not Kind.FILE or found.content is None:
        text = "a conflict copy has to be a regular file; replace it with a file, or delete it"
        work.trouble(found.path, Why.CLASH, text)
        return
    give = Upload(found.path, here, found.content, "", edit.copy.etag, None)
    await send_file(work, give, at_once=True)
    path = work.scope.absolute(edit.path)
    winner = await bridge.run(work.ledger.agreed, edit.path)
    if winner is not None and winner.base == edit.copy.etag:
        winner = None  # the visible version is gone, and this one is visible now
    modes = await bridge.run(modes_of, work.root, [found.path])
    if modes is not None and found.path not in modes:
        raise StaleError("it is gone")
    mode = None if modes is None else modes[found.path]
    files = [commit_file(path, give.with_mode(mode, winner), mode)]
    links = []
    if winner is not None and winner.kind is Kind.FILE:
        files.append(_file_again(path, winner, has_modes=work.root.has_modes))
    elif winner is not None and winner.kind is Kind.SYMLINK:
        links.append(CommitLink(path=path, target=winner.content.decode(), base=winner.base))
    await work.server.commit(CommitRequest(files=files, links=links))
    work.stats.uploaded += 1
    work.rest.has_news = True
    work.report(Uploaded(edit.path, here.size, is_new=False))
    # The server reports the new version's id next; until then the copy is known by its content.
    copy = Copy(edit.path, "", edit.copy.etag, found.content.hash, here)
    await bridge.run(work.ledger.add_copy, found.path, copy)


def _file_again(path: str, winner: Agreed, *, has_modes: bool) -> CommitFile:
    return CommitFile(
        path=path,
        chunks=[name.hex() for name in local.ids(winner.chunks)],
        content_hash=winner.content.hex(),
        size=winner.fingerprint.size,
        base=winner.base,
        mtime_ns=winner.mtime_ns,
        executable=winner.fingerprint.executable if has_modes else None,
    )
