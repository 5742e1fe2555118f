"""Lets a save replace a version only if it was made from it. Otherwise the server keeps both.

A file that is dated before both the synced version's date and its arrival never qualifies. It
comes from a backup or an archive. While a program may have an earlier version (`saves.bases`), the
save's text (`core.text_origin`) and the reads of the download (`saves.reads`) decide:

    the save                     the download was read   unknown      not read
    --------                     ---------------------   -------      --------
    has the whole edit           replaces                replaces     replaces
    has a part of the edit       replaces                replaces     conflicts
    is a tie, or is no text      replaces                *            conflicts
    is from an earlier version   conflicts               conflicts    conflicts

    * It conflicts if a watching client could have noticed the read. Where reads are never noticed,
      it replaces the download, or every turn of two people would end in a conflict.

These writes cannot come from an earlier version, and replace the download in any case:

    an append, or a change of metadata
    a conflict copy or another synced file that is put in its place
    a file that git has written (`saves.git_writes`)
    any write after a restart of the computer
    in a mount, that of a program which started after the download, unless a reader was running

A conflicting save is based on the version that it was made from, so the two can be merged. It has
no base if that version is uncertain, or if the path is in conflict already.
"""

import asyncio
from contextlib import suppress
from functools import partial
from itertools import batched
from typing import Final

from msgspec.structs import replace

from aeorsync.core.text_origin import (
    MAX_TEXT_SIZE,
    EditMatch,
    find_origin,
    is_certain_origin,
)
from aeorsync.core.times import NS_PER_S
from aeorsync.device.folder.disk.file_content import hash_file
from aeorsync.device.folder.ledger.journal import OpenVersion, PastVersion
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.device.folder.model.steps import Plan, Upload
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.saves.git_writes import is_written_by_git
from aeorsync.device.folder.saves.texts import assemble_texts, fetch_version, read_text
from aeorsync.device.folder.scan.program_files import is_git_bookkeeping
from aeorsync.errors import AeorError, UnavailableError
from aeorsync.runtime import blocking

_CONCURRENT_SAVES: Final = 8
_SAVE_DURATION_NS: Final = 2 * NS_PER_S
"""A program may take this long between its last write and its rename."""


def find_doubtful_saves(ledger: Ledger, uploads: list[Upload]) -> frozenset[str]:
    """Return the paths of the uploads that `correct_bases` has to judge. Blocking."""
    records = ledger.journal.open_versions
    has_records = bool(uploads) and len(records) > 0
    return frozenset(
        upload.path
        for upload in uploads
        if (has_records and upload.path in records) or _is_backdated(upload)
    )


async def correct_bases(pair: SyncPair, plan: Plan, paths: frozenset[str]) -> None:
    """Base the uploads at these paths on the versions that they were made from."""
    doubtful = (upload for upload in plan.uploads if upload.path in paths)
    corrected: dict[str, Upload] = {}
    for batch in batched(doubtful, _CONCURRENT_SAVES, strict=False):
        saves = await blocking.run(_examine_saves, pair, batch)
        texts = await asyncio.gather(*(save.read_versions() for save in saves))
        corrected |= await blocking.run(_judge_saves, saves, texts)
    plan.uploads = [corrected.get(upload.path, upload) for upload in plan.uploads]


type _Contents = dict[PastVersion, bytes | None] | None
"""The versions and their contents, if kept, oldest first. None if the server could not answer."""


def _examine_saves(pair: SyncPair, uploads: tuple[Upload, ...]) -> list[_Save]:
    saves = []
    for upload in uploads:
        synced = upload.synced
        if synced is None:  # whoever had the deleted file open has saved it
            pair.save_bases.record_save(upload.path, None)
        elif _is_edit(upload, synced):
            saves.append(_Save(pair, upload, synced))
    return saves


def _judge_saves(saves: list[_Save], texts: list[_Contents]) -> dict[str, Upload]:
    return {save.path: save.judge(contents) for save, contents in zip(saves, texts, strict=True)}


def _is_edit(upload: Upload, synced: SyncedState) -> bool:
    """Whether an upload replaces the content of a synced file."""
    if not (upload.fingerprint.is_file and synced.is_file and (upload.base or upload.edited_from)):
        return False
    return upload.is_unread if upload.content is None else upload.content.hash != synced.content


def _is_backdated(upload: Upload) -> bool:
    """Whether an edit is dated before both the date and the arrival of the synced version."""
    if upload.synced is None or not _is_edit(upload, upload.synced):
        return False
    saved, replaced = upload.fingerprint, upload.synced.fingerprint
    if saved.ctime_ns < replaced.ctime_ns:
        return False  # the clock was set back
    arrived_ns = replaced.ctime_ns or saved.ctime_ns - _SAVE_DURATION_NS  # if it was online-only
    earliest_ns = min(replaced.mtime_ns, arrived_ns)
    if saved.mtime_ns % NS_PER_S == 0:  # its writer keeps only whole seconds
        earliest_ns -= earliest_ns % NS_PER_S
    return saved.mtime_ns < earliest_ns


class _Save:
    """One save that may not be made from the synced version. Blocking, except `read_versions`."""

    def __init__(self, pair: SyncPair, upload: Upload, synced: SyncedState) -> None:
        self.path = upload.path
        self._pair = pair
        self._upload = upload
        self._synced = synced
        # A move voids the synced ID, until the version at the new path has been recorded.
        pending = None if synced.version else pair.ledger.pending_state(self.path)
        version = synced.version if pending is None else pending.version
        self._current = PastVersion(self.path, version, synced.content, synced.fingerprint.size)
        self._record = self._advance_record()
        self._text = read_text(pair.root, self.path, upload.fingerprint) if self._record else None

    async def read_versions(self) -> _Contents:
        """Return the versions with which the save can be compared, including the synced one."""
        if self._record is None or self._text is None or self._current.size > MAX_TEXT_SIZE:
            return {}
        versions = (*self._record.versions, self._record.appended_to, self._current)
        fetch = partial(fetch_version, self._pair.server, self._pair.scope)
        try:
            return {one: await fetch(one) for one in versions if one is not None}
        except UnavailableError:
            return None

    def judge(self, contents: _Contents) -> Upload:
        """Return the upload with the base that the table in the module docstring gives it."""
        upload, record = self._upload, self._record
        origin = None
        if record is None or contents is None:
            is_stale = record is not None
        else:
            match, origin = self._compare(record, contents)
            is_stale = _is_stale(record, match)
        if not is_stale:
            origin = None
            is_stale = _is_backdated(upload)
        if not is_stale or self._is_deliberate():
            return upload
        stale = replace(upload, base="", edited_from=b"", is_conflict=True)
        if record is None or origin is None or self._is_in_conflict():
            return stale  # a guess must not cost a side
        if origin.content == record.content and record.base:
            return replace(stale, base=record.base)
        return replace(stale, edited_from=origin.content)

    def _advance_record(self) -> OpenVersion | None:
        """Store what becomes of the path's record after this save.

        Return the record as it was, unless the save cannot come from one of its versions.
        """
        bases, saved = self._pair.save_bases, self._upload.fingerprint
        record = bases.checked_record(self.path, self._synced)
        if record is None or (saved.size > MAX_TEXT_SIZE and not record.awaits_read):
            bases.record_save(self.path, None)
            return None
        is_appended = self._is_appended(record)
        if is_appended and not record.is_read:
            # An editor may still have the earlier version, so the record outlasts this save.
            appended_to = record.appended_to or self._current
            lasting = replace(record, downloaded=b"", is_used=False, appended_to=appended_to)
            bases.record_save(self.path, lasting)
        elif not record.downloaded:  # it ends once this save is synced
            bases.record_save(self.path, replace(record, downloaded=self._synced.content))
        is_closed = bases.is_closed_by_restart(record, saved.ctime_ns) or (
            record.replaced_ns
            and bases.reads.is_written_afresh(self.path, saved.inode, record.replaced_ns)
        )
        return None if is_appended or is_closed else record

    def _compare(
        self, record: OpenVersion, contents: dict[PastVersion, bytes | None]
    ) -> tuple[EditMatch, PastVersion | None]:
        """Return what the save's text shows, and the version that a stale save is made from."""
        latest = record.versions[-1]
        save = self._text
        texts = {} if save is None else assemble_texts(contents, save)
        if save is None or self._current not in texts or texts.keys().isdisjoint(record.versions):
            return EditMatch.TIE, latest
        match, position = find_origin(save, list(texts.values()))
        origin = list(texts)[position]
        if origin not in record.versions:
            return EditMatch.TIE if match is EditMatch.STALE else match, latest
        compared = sum(one in texts for one in record.versions)
        is_certain = is_certain_origin(position, compared=compared, known=len(record.versions))
        return match, origin if is_certain else None

    def _is_appended(self, record: OpenVersion) -> bool:
        """Whether the save adds to the synced version, without undoing a removal from its end."""
        size = self._current.size
        if self._upload.fingerprint.size <= size:
            return False
        reads = self._pair.save_bases.reads
        if size < record.size and not reads.was_appended_to(self.path, self._synced):
            return False
        with suppress(AeorError, OSError):
            return self._hash(size) == self._synced.content
        return False

    def _is_deliberate(self) -> bool:
        """Whether git has written the file, or someone has put a file of this folder there."""
        ledger, saved = self._pair.ledger, self._upload.fingerprint
        if is_git_bookkeeping(self.path):
            return True
        with suppress(AeorError, OSError):
            known = self._upload.content
            content = self._hash() if known is None else known.hash
            if any(copy.content == content for copy in ledger.copies_of(self.path).values()):
                return True
            if ledger.has_file(content, saved.inode):
                return True
            versions = () if self._record is None else self._record.versions
            is_undo = any(version.content == content for version in versions)
            return saved.inode != self._synced.fingerprint.inode and is_written_by_git(
                self._pair.root, self.path, saved, is_undo=is_undo
            )
        return False

    def _is_in_conflict(self) -> bool:
        ledger = self._pair.ledger
        pending = ledger.pending_state(self.path)
        return self.path in ledger.journal.conflicts or bool(pending and pending.losers)

    def _hash(self, max_bytes: int | None = None) -> bytes:
        with self._pair.root.open_parent(self.path) as (folder, name), folder.open(name) as handle:
            return hash_file(handle, max_bytes)


def _is_stale(record: OpenVersion, match: EditMatch) -> bool:
    """Apply the table in the module docstring."""
    if match is EditMatch.STALE:
        return True
    if match is EditMatch.WHOLE or not record.awaits_read:
        return False
    return record.is_overwritten or (match is EditMatch.TIE and record.is_observed)
