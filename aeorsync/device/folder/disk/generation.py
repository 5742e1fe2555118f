"""Detects that a folder or its ledger was rolled back, by a *generation* that both store.

    the folder's generation    meaning
    -----------------------    -------
    equals the ledger's        they belong together
    is higher                  the ledger is older than the folder
    is lower or missing        the folder is older than the ledger

It is incremented after the folder has reached a state, and before the ledger records that state
(`Generation.recording`). Wherever the client is killed, a copy of the folder that lacks something
in the ledger therefore has a lower generation.

Each generation is keyed by cluster and remote path, so a folder that is synced with two servers
has two. If the disk cannot store the generation, a rollback cannot be detected.

A generation is ``NUMBER-TOKEN``. A client that closes a completely synced folder appends
``-PATTERNS-CURSOR``. That tells an older or new ledger which of the missing files have been on the
disk (`guard.unsent_deletions`). ``sync forget`` removes the cursor, so that the user can then
delete files to free space.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from enum import Enum
from typing import Final

from aeorsync.core.hashing import short_hash
from aeorsync.core.regexes import lazy_regex
from aeorsync.device.folder.disk import identity, temp_names
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.root import RootGoneError, SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.runtime import randomness

_ATTRIBUTE_PREFIX: Final = "user.aeorsync.generation."
_FILE_PREFIX: Final = f"{temp_names.PREFIX}generation-"
_MAX_BYTES: Final = 256
_CURSOR: Final = lazy_regex("[0-9a-f]{1,200}")
"""A cursor that fits into a generation."""


class RelativeAge(Enum):
    """The age of the folder relative to its ledger."""

    SAME = "of the same moment"
    LEDGER_OLDER = "the records are older than the folder"
    FOLDER_OLDER = "the folder is older than its records"


class Generation:
    """The generation of one folder and its ledger. Blocking, and safe from any thread.

    Attributes:
        is_rolled_back: Whether the two differ, and the server has not yet been asked which files
            are outdated. Until then they stay different, so that a later run notices it too.
    """

    def __init__(self, root: SafeRoot, ledger: Ledger, *, is_dry: bool = False) -> None:
        """If it ``is_dry``, the folder is never written."""
        self._root = root
        self._ledger = ledger
        self._is_dry = is_dry
        self._token = randomness.token_hex(4)
        self.is_rolled_back = False

    def compare(self, scope: RemoteScope) -> RelativeAge:
        """Compare the generation of the folder with that of its ledger."""
        key, known = self._read_ledger(scope)
        if not known:
            return RelativeAge.SAME  # nothing was synced since generations exist
        top = self._root.borrow_top()
        attribute = _read_attribute(top, key)
        found = _read_file(top, key) or attribute
        if found in known:
            return RelativeAge.SAME
        # A client that sees the disk as a network share has counted separately.
        is_later = attribute in known or _number(found) > _number(known[-1])
        return RelativeAge.LEDGER_OLDER if is_later else RelativeAge.FOLDER_OLDER

    def require_current(self, scope: RemoteScope) -> None:
        """Raise `RootGoneError` if the folder was rolled back while it was open."""
        with self._ledger.lock:
            key, known = self._read_ledger(scope)
            if known and not (self.is_rolled_back or self._is_dry):
                self._reject_earlier(self._read_folder(key), known)

    @contextmanager
    def recording(self, scope: RemoteScope, *, durable: bool = True) -> Iterator[None]:
        """Increment the generation, and open the transaction that records the folder's state.

        Inside another transaction, it only joins that one.

        Raises:
            RootGoneError: The folder was rolled back while it was open.
        """
        with self._ledger.lock:
            is_due = not (self.is_rolled_back or self._ledger.is_in_transaction)
            record = self._write_next(scope) if is_due else self._ledger.journal.generation
            with self._ledger.transaction(durable=durable):
                self._ledger.journal.generation = record
                yield

    def increment(self, scope: RemoteScope) -> None:
        """Give the folder and its ledger the same new generation, even after a rollback."""
        with self._ledger.lock:
            self._ledger.journal.generation = self._write_next(scope)
            self.is_rolled_back = False

    def leave_cursor(self, scope: RemoteScope) -> None:
        """Add the cursor, if this client has changed the folder and it has every remote file."""
        with self._ledger.lock:
            journal, (_, known) = self._ledger.journal, self._read_ledger(scope)
            if self.is_rolled_back or not (known and known[-1].endswith(self._token)):
                return
            has_gaps = self._ledger.has_pending() or journal.hidden or journal.server_in_doubt
            cursor = journal.cursor or ""
            is_usable = not (has_gaps or journal.sends_no_deletions) and _CURSOR.fullmatch(cursor)
            if is_usable and self.compare(scope) is RelativeAge.SAME:
                journal.generation = self._write_next(scope, self._patterns_marker() + cursor)

    def read_left_cursor(self, scope: RemoteScope) -> str:
        """Return the cursor of a later client with the same patterns, or an empty string."""
        key, known = self._read_ledger(scope)
        if not key or (known and self.compare(scope) is not RelativeAge.LEDGER_OLDER):
            return ""
        cursor = self._read_folder(key).partition(self._patterns_marker())[2]
        return cursor if _CURSOR.fullmatch(cursor) else ""

    def remove_cursor(self, scope: RemoteScope) -> None:
        """Give the folder a generation without a cursor. Every ledger is then older than it."""
        top, (key, _) = self._root.borrow_top(), self._read_ledger(scope)
        in_file = _read_file(top, key)
        found = in_file or _read_attribute(top, key)
        if found.count("-") > 1:
            _write(top, key, f"{_number(found) + 1}-{self._token}", has_file=bool(in_file))

    def _patterns_marker(self) -> str:
        return f"-{short_hash(self._ledger.journal.patterns_digest or '', 8)}-"

    def _write_next(self, scope: RemoteScope, ending: str = "") -> str | None:
        """Write the next generation to the folder, and return the ledger's new record."""
        journal = self._ledger.journal
        key, known = self._read_ledger(scope)
        if self._is_dry or not key:
            return journal.generation
        top = self._root.borrow_top()
        in_file = _read_file(top, key)
        found = in_file or _read_attribute(top, key)
        if known and not self.is_rolled_back:
            self._reject_earlier(found, known)
        following = f"{max(map(_number, [found, *known])) + 1}-{self._token}{ending}"
        if known:  # after a crash before the new record, both generations are accepted
            journal.generation = f"{key} {found if found in known else known[-1]} {following}"
        is_written = _write(top, key, following, has_file=bool(in_file))
        return f"{key} {following}" if is_written else None

    def _read_folder(self, key: str) -> str:
        top = self._root.borrow_top()
        return _read_file(top, key) or _read_attribute(top, key)

    def _read_ledger(self, scope: RemoteScope) -> tuple[str, list[str]]:
        """Return the key, which is empty for an unnamed cluster, and the accepted generations."""
        journal = self._ledger.journal
        key = short_hash(f"{cluster}\0{scope.prefix}", 16) if (cluster := journal.cluster) else ""
        name, *known = (journal.generation or "").split(" ")
        return key, known if name == key else []

    def _reject_earlier(self, found: str, known: list[str]) -> None:
        # It may be unreadable for a moment, or be raised by another computer on a network share.
        if 0 < _number(found) < _number(known[0]):
            raise RootGoneError(
                f"{self._root.path} was rolled back to an earlier state. The next sync compares "
                "both sides again, and downloads the newer versions"
            )


def _number(generation: str) -> int:
    number = generation.partition("-")[0]
    return int(number) if number.isdecimal() else 0


def _read_attribute(top: Directory, key: str) -> str:
    return identity.read_attribute(top.handle, _ATTRIBUTE_PREFIX + key)


def _read_file(top: Directory, key: str) -> str:
    """Return the generation in the file, or an empty string.

    One machine may access a Linux disk directly while another sees it as a share without extended
    attributes. If the file exists, it therefore applies to both.
    """
    return identity.read_file(top.handle, _FILE_PREFIX + key, _MAX_BYTES).strip()


def _write(top: Directory, key: str, generation: str, *, has_file: bool) -> bool:
    """Store the generation like `identity` stores the ID. Return False if that fails."""
    is_attribute = not has_file and identity.write_attribute(
        top, _ATTRIBUTE_PREFIX + key, generation
    )
    with suppress(OSError):
        if not is_attribute:
            identity.write_file(top, _FILE_PREFIX + key, generation, replaces=True)
        top.sync()
    return is_attribute or _read_file(top, key) == generation
