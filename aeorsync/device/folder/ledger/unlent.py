"""The ledger's table of file contents that have yet to be lent.

Triggers fill it in the transaction that changes a synced state, so no crash can leave a file out.

    change of a synced file                          what is listed
    -----------------------                          --------------
    it is recorded                                   its content
    its fingerprint changes, as by an equal rewrite  its content
    it is replaced or forgotten                      its old content, which a twin may still have

A *sweep* moves a cursor over all synced files, and lists more whenever the table is empty.
The newest rows are lent first, so a change does not wait for a sweep. Of identical files, always
the same one is lent, so they do not take the sharing from each other.

Blocking and thread-safe.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.remote import decode
from aeorsync.wire.clones import MIN_PIECE_BYTES

MAX_TWINS: Final = 4
"""How many of the files with one content are considered."""
_IS_LENDABLE: Final = f"kind = 2 AND size >= {MIN_PIECE_BYTES}"
"""The condition for the rows of ``entries`` that can share blocks."""
_ADD: Final = "INSERT OR REPLACE INTO unlent (content, size)"
_SCHEMA: Final = (
    """CREATE TABLE unlent (
        id      INTEGER PRIMARY KEY AUTOINCREMENT,  -- new when the content is listed again
        content BLOB NOT NULL UNIQUE,
        size    INTEGER NOT NULL
    )""",
    f"""CREATE TRIGGER unlent_replaced BEFORE INSERT ON entries BEGIN
        {_ADD} SELECT content, size FROM entries
        WHERE folder = NEW.folder AND name = NEW.name AND {_IS_LENDABLE};
    END""",  # noqa: S608 - nothing in it comes from outside
    f"""CREATE TRIGGER unlent_recorded AFTER INSERT ON entries
    WHEN NEW.kind = 2 AND NEW.size >= {MIN_PIECE_BYTES} BEGIN
        {_ADD} VALUES (NEW.content, NEW.size);
    END""",  # noqa: S608
    f"""CREATE TRIGGER unlent_rewritten AFTER UPDATE OF ctime, inode ON entries
    WHEN NEW.kind = 2 AND NEW.size >= {MIN_PIECE_BYTES}
    AND (NEW.ctime != OLD.ctime OR NEW.inode != OLD.inode) BEGIN
        {_ADD} VALUES (NEW.content, NEW.size);
    END""",
    f"""CREATE TRIGGER unlent_forgotten AFTER DELETE ON entries
    WHEN OLD.kind = 2 AND OLD.size >= {MIN_PIECE_BYTES} BEGIN
        {_ADD} VALUES (OLD.content, OLD.size);
    END""",
)
_AFTER_CURSOR: Final = f"FROM entries WHERE (folder, name) > (?,?) AND {_IS_LENDABLE}"
_SWEEP_START: Final = (0, "")
_SWEEP_STEP_FILES: Final = 1000


class UnlentContent(NamedTuple):
    """A row of the table."""

    id: int
    content: bytes
    size: int


class UnlentContents:
    """Reads and writes the table, which exists after the first `follow_request`."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def follow_request(self, request_id: str) -> None:
        """Begin a sweep, unless one was begun for this request (`lending.switch`)."""
        ledger = self._ledger
        if ledger.journal.lending_request != request_id:
            with ledger.transaction():
                if not ledger.select("SELECT 1 FROM sqlite_master WHERE name = 'unlent'"):
                    for statement in _SCHEMA:
                        ledger.write(statement, [()])
                ledger.journal.lending_cursor = _SWEEP_START
                ledger.journal.lending_request = request_id

    def follow_data_folder(self, data_folder: str) -> None:
        """Begin a sweep if the files were lent to another data folder."""
        ledger = self._ledger
        if ledger.journal.lent_to != data_folder:
            with ledger.transaction():
                if ledger.journal.lent_to is not None:
                    ledger.journal.lending_cursor = _SWEEP_START
                ledger.journal.lent_to = data_folder

    def is_empty(self) -> bool:
        """Whether nothing is listed, and no sweep is under way."""
        with self._ledger.lock:
            return self._ledger.journal.lending_cursor is None and not self._select_newest(1)

    def next_rows(self, count: int) -> list[UnlentContent]:
        """Return the rows to lend next. They stay listed until they are removed."""
        if not self._select_newest(1):
            self._advance_sweep()
        return self._select_newest(count)

    def _advance_sweep(self) -> None:
        ledger = self._ledger
        with ledger.lock:
            if (cursor := ledger.journal.lending_cursor) is None:
                return
            text = f"SELECT folder, name, content, size {_AFTER_CURSOR} ORDER BY 1, 2 LIMIT ?"
            rows = ledger.select(text, (*cursor, _SWEEP_STEP_FILES))
            with ledger.transaction(durable=False):
                # Backwards, so that the first file is the newest row.
                ledger.write(f"{_ADD} VALUES (?,?)", (row[2:] for row in reversed(rows)))
                ledger.journal.lending_cursor = rows[-1][:2] if rows else None

    def _select_newest(self, count: int) -> list[UnlentContent]:
        rows = self._ledger.select("SELECT * FROM unlent ORDER BY id DESC LIMIT ?", (count,))
        return [UnlentContent(*row) for row in rows]

    def among(self, contents: Iterable[bytes]) -> list[UnlentContent]:
        """Return the rows of those contents that are listed."""
        rows = self._ledger.select_among("SELECT * FROM unlent WHERE content", contents)
        return [UnlentContent(*row) for row in sorted(rows)]

    def total(self) -> tuple[int, int]:
        """Return at most how many contents are left to lend, and their size."""
        ledger = self._ledger
        totals = ledger.select("SELECT count(*), total(size) FROM unlent")
        if (cursor := ledger.journal.lending_cursor) is not None:
            totals += ledger.select(f"SELECT count(*), total(size) {_AFTER_CURSOR}", cursor)
        return sum(count for count, _ in totals), int(sum(size for _, size in totals))

    def find_file(self, content: bytes) -> tuple[str, bytes] | None:
        """Return the path and packed chunk list of the file to lend for a content.

        A file that the server has replaced is not lent, because its content may have been purged.
        """
        for path, synced in self._ledger.find_by_content(content, MAX_TWINS):
            pending = self._ledger.pending_at(path)
            remote = decode(pending)
            if pending is None or (remote is not None and remote.content == content):
                return path, synced.chunks
        return None

    def remove(self, rows: Iterable[UnlentContent]) -> None:
        """Remove rows that were lent. A content that was listed again meanwhile stays."""
        with self._ledger.transaction(durable=False):
            self._ledger.write_each("DELETE FROM unlent WHERE id = ?", (row.id for row in rows))
