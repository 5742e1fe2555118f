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
    the server never saw it any                       the same: the server has lost that version

A conflict copy is never uploaded as a separate file, and each version has at most one copy.

Editing a copy replaces its version and no other. The same commit resubmits the visible version, so
that it stays visible. Deleting a copy discards its version.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from aeorsync.core.copy_names import conflict_copy_name, looks_like_copy_of
from aeorsync.core.dicts import without_keys
from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.file_content import read_files, read_hash_or_target, read_modes
from aeorsync.device.folder.disk.root import ParentGoneError
from aeorsync.device.folder.download.large_files import download_and_install
from aeorsync.device.folder.download.local_writer import LocalWriter
from aeorsync.device.folder.local_checks.conflict_copies import has_same_kind_and_size, needs_copy
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Conflicted, ProblemReason, Settled, Uploaded
from aeorsync.device.folder.model.local import (
    UNKNOWN_FINGERPRINT,
    ConflictCopy,
    Fingerprint,
    SyncedState,
)
from aeorsync.device.folder.model.remote import LosingVersion, RemoteState, RemoteStates
from aeorsync.device.folder.model.steps import ConflictCopyEdit, Download, Upload
from aeorsync.device.folder.observe.unseen import LAGGING_MESSAGE
from aeorsync.device.folder.upload.batch import make_commit_file
from aeorsync.device.folder.upload.large_files import report_rejected, upload_missing_chunks
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    ConflictError,
    DeniedError,
    DiskFullError,
    NotFoundError,
    PreconditionError,
    StaleError,
)
from aeorsync.runtime import blocking
from aeorsync.system import files
from aeorsync.wire.blobs import CommitDelete, CommitFile, CommitLink, CommitRequest, CommittedPath
from aeorsync.wire.sync import VOIDED_ETAG, ClientVersion

_REJECTION_ERRORS: Final = (
    BadRequestError,
    ConflictError,
    DeniedError,
    DiskFullError,
    NotFoundError,
    PreconditionError,
)


async def update_conflict_copies(
    context: PassContext,
    writer: LocalWriter,
    remote_states: RemoteStates,
    *,
    pushes: bool,
) -> None:
    """Update the conflict copies of the given paths to match the remote changes.

    With ``pushes``, conflicts whose versions all have the same content are resolved instead.
    """
    for path, remote_state in remote_states.items():
        synced = await blocking.run(context.ledger.synced_state, path)
        version = None if synced is None else synced.version
        if (
            pushes
            and remote_state
            and remote_state.losers
            and await _resolve_identical_versions(context, path, remote_state)
        ):
            continue
        if version == (None if remote_state is None else remote_state.version):
            losers = () if remote_state is None else remote_state.losers
            await _ConflictCopyUpdater(context, writer, path, losers).run()


async def merge_new_conflicts(context: PassContext) -> None:
    """Ask the server to apply the policy ``merge`` to the conflicts that this pass caused.

    Otherwise a one-time sync could end before the merge. A watching client leaves the timing to
    the nodes, which avoid merging at the same time while both sides keep changing.
    """
    if paths := context.conflict_updates & context.remaining.retry_paths:
        await context.server.merge_by_policy(sorted(map(context.scope.absolute, paths)))


async def _resolve_identical_versions(
    context: PassContext, path: str, remote_state: RemoteState
) -> bool:
    """Resolve the conflict at a path if all its versions have the same content.

    Two users who add the same photos at the same time create two versions of each. The versions
    differ if only one is executable, for example after a stay on a disk without permissions. That
    does not justify two files, so the executable version is kept.

    Returns:
        Whether no conflict copy is needed. The next pass learns which version was kept.
    """
    state = remote_state.kind, remote_state.content
    if remote_state.is_folder or not all(
        (one.kind, one.content) == state and not one.deleted for one in remote_state.losers
    ):
        return False
    versions: tuple[RemoteState | LosingVersion, ...] = (remote_state, *remote_state.losers)
    pick = next((one.version for one in versions if one.executable), remote_state.version)
    try:
        await context.server.resolve(context.scope.absolute(path), pick, remote_state.etag or None)
    except NotFoundError, PreconditionError:
        pass  # another client resolved it first, or has written since
    except BadRequestError, DeniedError:
        return False
    context.remaining.has_remote_changes = True
    return True


class _ConflictCopyUpdater:
    def __init__(
        self, context: PassContext, writer: LocalWriter, path: str, losers: Sequence[LosingVersion]
    ) -> None:
        self._context = context
        self._writer = writer
        self._path = path
        self._losers = losers
        self._folder = local.parent(path)

    async def run(self) -> None:
        known = _non_provisional_copies(
            await blocking.run(self._context.ledger.copies_of, self._path)
        )
        by_version = {copy.version: path for path, copy in known.items()}
        versions = {loser.version for loser in self._losers}
        obsolete = {path: copy for path, copy in known.items() if copy.version not in versions}
        names = [
            by_version.get(loser.version)
            or await blocking.run(self._reuse_existing_copy, loser, obsolete)
            or await self._write_copy(loser)
            for loser in filter(needs_copy, self._losers)
        ]
        unseen = [path for path, copy in obsolete.items() if await self._keep_unseen(path, copy)]
        superseded = without_keys(obsolete, unseen)
        is_done = await blocking.run(self._delete_obsolete_copies, superseded)
        is_done = is_done and all(names) and not unseen
        was_conflicted = await blocking.run(self._record_conflict, is_done=is_done)
        if self._losers:
            self._context.report(Conflicted(self._path, tuple(sorted(filter(None, names)))))
        elif was_conflicted and not unseen:
            self._context.report(Settled(self._path))

    async def _keep_unseen(self, path: str, copy: ConflictCopy) -> bool:
        """Whether the server has yet to see the version of a copy that it does not list.

        If the server has lost the version, the copy counts as edited, and is uploaded again.
        """
        if not copy.version:
            return False
        context, remote_path = self._context, self._context.scope.absolute(self._path)
        status = await context.server.version_status(
            {remote_path: ClientVersion(copy.version, copy.etag or VOIDED_ETAG)}
        )
        if status.past or status.stands or status.hidden:
            return False
        if status.late:
            context.report_problem(self._path, ProblemReason.UNHEARD, LAGGING_MESSAGE)
        else:
            edited = replace(copy, content=b"", fingerprint=copy.fingerprint._replace(ctime_ns=0))
            await blocking.run(context.ledger.add_copy, path, edited)
            context.retry_later(path)
        return True

    def _record_conflict(self, *, is_done: bool) -> bool:
        """Record whether the path is in conflict. Return whether it was in conflict before."""
        conflicts = self._context.ledger.journal.conflicts
        was_conflicted = self._path in conflicts
        deletions = sum(loser.deleted for loser in self._losers)
        conflicts.update({self._path: deletions if self._losers else None})
        if is_done:
            self._context.ledger.clear_pending([self._path])
        return was_conflicted

    def _reuse_existing_copy(
        self, loser: LosingVersion, obsolete: dict[str, ConflictCopy]
    ) -> str | None:
        """Return the path of an existing file that contains this version, and record it."""
        ledger = self._context.ledger
        for path, copy in obsolete.items():
            if copy.content == loser.content:
                del obsolete[path]
                touched = self._update_copy_metadata(path, copy.fingerprint, loser)
                ledger.add_copy(path, loser.to_conflict_copy(self._path, touched))
                return path
        with suppress(AeorError), self._context.root.open_parent(self._path) as (folder, original):
            taken = _non_provisional_copies(ledger.copies_in(self._folder))
            for name in _list_possible_copies(folder.handle, original):
                path, fingerprint = local.join(self._folder, name), folder.fingerprint(name)
                if (
                    path in taken
                    or fingerprint is None
                    or not has_same_kind_and_size(fingerprint, loser)
                ):
                    continue
                if ledger.synced_state(path) is not None and ledger.pending_at(path) != b"":
                    continue  # the server has an ordinary file with this name
                if read_hash_or_target(folder, name, fingerprint.kind) == loser.content:
                    self._record_copy(path, loser.to_conflict_copy(self._path, fingerprint))
                    ledger.forget([path])
                    return path
        return None

    def _update_copy_metadata(
        self, path: str, fingerprint: Fingerprint, loser: LosingVersion
    ) -> Fingerprint:
        """Give a copy the times and the mode of its version, unless it was edited."""
        wanted = loser.mtime_ns, loser.executable
        closed = loser.closed if self._context.root.can_restrict_access else 0
        is_as_wanted = (fingerprint.mtime_ns, fingerprint.executable) == wanted and not closed
        if fingerprint.is_file and not is_as_wanted:
            with suppress(AeorError), self._context.root.open_parent(path) as (folder, name):
                return folder.set_times_and_mode(
                    name,
                    fingerprint,
                    wanted[0],
                    executable=wanted[1],
                    closed=closed,
                    sync=files.sync_file_and_metadata,
                )
        return fingerprint

    async def _write_copy(self, loser: LosingVersion) -> str | None:
        """Write the conflict copy of a version. Return its path, or None on failure."""
        taken = await blocking.run(self._used_names)
        if taken is None:
            return None
        name = conflict_copy_name(
            local.name(self._path), loser.version, loser.updated, taken, device=loser.device
        )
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
        provisional = loser.to_conflict_copy(self._path, UNKNOWN_FINGERPRINT)
        await blocking.run(self._context.ledger.add_copy, path, provisional)
        if (installed := await self._download_copy(Download(path, shown, None, None))) is not None:
            copy = loser.to_conflict_copy(self._path, installed.fingerprint)
            await blocking.run(self._record_copy, path, copy)
            return path
        await blocking.run(self._context.ledger.drop_copy, path)
        return None

    def _record_copy(self, path: str, copy: ConflictCopy) -> None:
        with self._context.recording():
            self._context.ledger.add_copy(path, copy)

    async def _download_copy(self, download: Download) -> SyncedState | None:
        if download.remote.kind == Kind.SYMLINK:
            return (await blocking.run(self._writer.make_symlinks, [download])).get(download.path)
        return await download_and_install(self._context, self._writer, download)

    def _used_names(self) -> set[str] | None:
        try:
            with self._context.root.open_parent(self._path) as (folder, original):
                fingerprint = set(_list_possible_copies(folder.handle, original))
        except ParentGoneError:
            return None
        # The name of a copy that was just deleted stays reserved for its version.
        written = _non_provisional_copies(self._context.ledger.copies_in(self._folder))
        return fingerprint | {local.name(path) for path in written}

    def _delete_obsolete_copies(self, obsolete: dict[str, ConflictCopy]) -> bool:
        """Delete the copies of versions that no longer exist, unless they were edited.

        Returns:
            Whether all copies were deleted. A copy whose fingerprint changed is scanned again,
            because only a scan can determine whether the user edited it or only touched it.
        """
        changed, refused = [], False
        for path, copy in obsolete.items():
            try:
                with self._context.root.open_parent(path) as (folder, name):
                    if (fingerprint := folder.fingerprint(name)) is not None:
                        self._require_unedited(folder, path, copy, fingerprint)
                        folder.remove(name, fingerprint)
                        folder.sync()
            except ParentGoneError:
                pass
            except StaleError:
                changed.append(path)
                continue
            except AeorError as error:
                self._context.report_problem(path, ProblemReason.DISK, error.message)
                refused = True
                continue
            with self._context.recording():
                self._context.ledger.drop_copy(path)
        if changed:
            self._context.remaining.retry_paths.update(changed, (self._path,))
        return not (changed or refused)

    def _require_unedited(
        self, folder: Directory, path: str, copy: ConflictCopy, fingerprint: Fingerprint
    ) -> None:
        """Raise `StaleError` if a copy was edited, even without a change of its times."""
        if fingerprint == copy.fingerprint:
            if read_hash_or_target(folder, local.name(path), fingerprint.kind) == copy.content:
                return
            # Reset the ctime, so that the next scan sees a change and reads the file.
            self._context.ledger.add_copy(
                path, replace(copy, fingerprint=fingerprint._replace(ctime_ns=0))
            )
        raise StaleError("it was edited")


def _non_provisional_copies(copies: dict[str, ConflictCopy]) -> dict[str, ConflictCopy]:
    return {path: copy for path, copy in copies.items() if not copy.is_provisional}


def _list_possible_copies(handle: int, original: str) -> list[str]:
    """Return the names in a folder that may be copies of a file."""
    return sorted(
        entry.name
        for entry in files.list_entries(handle)
        if looks_like_copy_of(entry.name, original)
    )


async def push_copy_edits(
    context: PassContext, edits: Iterable[ConflictCopyEdit], *, pushes: bool, deletes: bool
) -> None:
    """Send edits and deletions of conflict copies to the server, if the options allow it."""
    for edit in edits:
        if not (deletes if edit.change.fingerprint is None else pushes):
            text = "this conflict copy was changed locally, but local changes are not uploaded"
            context.report_problem(edit.change.path, ProblemReason.LOCAL_CHANGE, text)
            continue
        try:
            if edit.change.fingerprint is None:
                await _push_copy_deletion(context, edit)
            else:
                await _push_copy_edit(context, edit)
        except StaleError:
            context.retry_later(edit.change.path)
        except _REJECTION_ERRORS as error:
            report_rejected(context, edit.change.path, error)
        else:
            earlier = context.stats.problems.get(edit.change.path)
            if earlier is not None and earlier.why is ProblemReason.REFUSED:
                del context.stats.problems[earlier.path]  # a repair has removed the cause


async def _push_copy_deletion(context: PassContext, edit: ConflictCopyEdit) -> None:
    synced = await blocking.run(context.ledger.synced_state, edit.path)
    path = context.scope.absolute(edit.path)
    if synced is None:
        # No version is visible locally, so delete this one directly. Discarding it would commit
        # the visible version again under a new ID, and that version may be deleted next.
        await _delete_copy_on_server(context, path, edit.copy)
        context.stats.deleted_remote += 1
    elif synced.version != edit.copy.version:
        # If the IDs are equal, the user chose this version by moving the copy over the file, and
        # the server may have recognized it by its content.
        await _discard_version(context, path, edit)
        context.stats.deleted_remote += 1
    await blocking.run(context.ledger.drop_copy, edit.change.path)
    context.remaining.has_remote_changes = True
    if await blocking.run(context.ledger.pending_at, edit.change.path):
        # The server has an ordinary file under the copy's name, which can be downloaded now.
        context.retry_later(edit.change.path)


async def _discard_version(context: PassContext, path: str, edit: ConflictCopyEdit) -> None:
    try:
        await context.server.discard_version(path, edit.copy.version)
    except NotFoundError:
        # Another client discarded it, or this key may not. In that case, download the copy again.
        if edit.path not in context.conflict_updates and not edit.copy.is_provisional:
            await blocking.run(context.ledger.journal.request_listing)
    except ConflictError:
        # The previously visible version is gone, so this version is the visible one now.
        await _delete_copy_on_server(context, path, edit.copy)


async def _delete_copy_on_server(context: PassContext, path: str, copy: ConflictCopy) -> None:
    gone = CommitDelete(path=path, base=copy.etag)
    await context.server.commit(CommitRequest(deletes=[gone]))


async def _push_copy_edit(context: PassContext, edit: ConflictCopyEdit) -> None:
    found = edit.change
    fingerprint = found.fingerprint
    if fingerprint is None or not fingerprint.is_file or found.content is None:
        text = "a conflict copy has to be a regular file; replace it with a file, or delete it"
        context.report_problem(found.path, ProblemReason.CLASH, text)
        return
    upload = Upload(found.path, fingerprint, found.content, "", edit.copy.etag, None)
    await upload_missing_chunks(context, upload, durable=True)
    path = context.scope.absolute(edit.path)
    winner = await blocking.run(context.ledger.synced_state, edit.path)
    if winner is not None and winner.base == edit.copy.etag:
        winner = None  # the visible version is gone, and this one is visible now
    modes = await blocking.run(read_modes, context.root, [found.path])
    if modes is not None and found.path not in modes:
        raise StaleError("it no longer exists")
    mode = None if modes is None else modes[found.path]
    versions = [make_commit_file(path, upload.with_mode(mode, winner), mode)]
    links = []
    if winner is not None and winner.kind is Kind.FILE:
        winner = await _with_chunk_list(context, edit.path, winner)
        versions.append(_resubmit_file(path, winner, has_modes=context.root.has_modes))
    elif winner is not None and winner.kind is Kind.SYMLINK:
        links.append(CommitLink(path=path, target=winner.content.decode(), base=winner.base))
    reply = await context.server.commit(CommitRequest(files=versions, links=links))
    context.stats.uploaded += 1
    context.remaining.has_remote_changes = True
    context.report(Uploaded(edit.path, fingerprint.size, is_new=False))
    edited, *resubmitted = *reply.files, *reply.links
    copy = ConflictCopy(
        edit.path, edited.version, edited.etag or "", found.content.hash, fingerprint
    )
    await blocking.run(_record_copy_edit, context, found.path, copy, resubmitted)


def _record_copy_edit(
    context: PassContext, path: str, copy: ConflictCopy, resubmitted: Sequence[CommittedPath]
) -> None:
    """Record both new versions: either file may change again before the server reports them."""
    ledger = context.ledger
    with context.recording():
        if ledger.pending_at(path):
            # An ordinary file waits for this name, as after "keep both". Without a version, the
            # copy is obsolete when this pass updates the conflict, and returns under a new name.
            ledger.add_copy(path, replace(copy, version=""))
            return
        ledger.add_copy(path, copy)
        if resubmitted and (winner := ledger.synced_state(copy.path)):
            base, version = resubmitted[0].etag or "", resubmitted[0].version
            ledger.record_synced([(copy.path, replace(winner, base=base, version=version))])


async def _with_chunk_list(context: PassContext, path: str, synced: SyncedState) -> SyncedState:
    """Return a synced state with its chunks, which a mount does not record when it fetches."""
    if synced.chunks or not synced.fingerprint.size:
        return synced
    wanted = {path: synced.fingerprint}
    read = await blocking.run(read_files, context.root, wanted, keep_data=False)
    content = read.contents.get(path)
    if content is None or content.hash != synced.content:
        raise StaleError("the visible version has changed")
    upload = Upload(path, synced.fingerprint, content, "", synced.base, None)
    await upload_missing_chunks(context, upload, durable=True)
    return replace(synced, chunks=content.chunks)


def _resubmit_file(path: str, winner: SyncedState, *, has_modes: bool) -> CommitFile:
    return CommitFile(
        path=path,
        chunk_ids=local.joined_chunk_ids(winner.chunks),
        content_hash=winner.content.hex(),
        size=winner.fingerprint.size,
        base=winner.base,
        mtime_ns=winner.mtime_ns,
        executable=winner.fingerprint.executable if has_modes else None,
    )
