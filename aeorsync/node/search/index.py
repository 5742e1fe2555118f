"""Writes the search index. Runs in a separate process (`search.process`).

Each call is one small transaction. The updater's position is committed together with the data, so
a lost call is repeated. Extracted texts are committed in groups, because each commit writes at
least ten pages. If the process ends before that, the texts are still due.
"""

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import zstandard

from aeorsync.node.search.database import (
    DUE_SLOW_RETRY,
    Counts,
    ExtractionState,
    PendingText,
    full_text,
    open_writer,
)
from aeorsync.node.search.extract import read_text
from aeorsync.node.search.formats import KINDS, ExtractorKind, unavailable_extractors
from aeorsync.node.search.words import fold, name_tokens, separate_words

HEAD_CHARS: Final = 2000
"""Characters at the beginning of a text that are read to rank it."""
_CLEANUP_BATCH: Final = 200
"""The number of texts examined in one call of `SearchIndex.delete_unused_texts`."""
_POSITION: Final = "position"
_NEWEST: Final = """
SELECT id, (SELECT key FROM entries WHERE text = texts.id), hash, due FROM texts
WHERE state = ? AND due = 0 ORDER BY id DESC LIMIT ?
"""
_POSTPONED: Final = _NEWEST.replace("due = 0 ORDER BY id DESC", "due <= ? ORDER BY due")
_UNUSED: Final = """
SELECT head, rest FROM texts
WHERE id = ? AND NOT EXISTS (SELECT 1 FROM entries WHERE text = texts.id)
"""


class SearchIndex:
    """The index of one node."""

    def __init__(self, path: Path) -> None:
        """Open the index, or create a new one."""
        self._db = open_writer(path)
        self._file_bytes = bytearray()
        self._compress = zstandard.ZstdCompressor(3).compress
        try:
            self._retry_texts_of_new_extractors()
        except BaseException:
            self.close()  # otherwise a damaged index could not be removed on Windows
            raise

    def _retry_texts_of_new_extractors(self) -> None:
        with self._transaction():
            for kind in set(KINDS) - set(unavailable_extractors()):
                self._db.execute(
                    "UPDATE texts SET state = ?, reason = NULL WHERE state = ? AND reason = ?",
                    (ExtractionState.WAITING, ExtractionState.LIBRARY, kind),
                )

    def load_position(self) -> bytes | None:
        """Return the updater's stored position, or None for a new index."""
        row = self._db.execute("SELECT value FROM notes WHERE name = ?", (_POSITION,)).fetchone()
        return None if row is None else row[0]

    def counts(self) -> Counts:
        """Count the entries and texts."""
        states = dict(self._db.execute("SELECT state, count(*) FROM texts GROUP BY state"))
        [[entries]] = self._db.execute("SELECT count(*) FROM entries")
        waiting, failed = (
            states.get(ExtractionState.WAITING, 0),
            states.get(ExtractionState.FAILED, 0),
        )
        return Counts(entries, sum(states.values()), waiting, failed)

    def put(
        self,
        rows: Sequence[tuple[bytes, bytes]],
        gone: Sequence[bytes],
        span: tuple[bytes, bytes | None] | None,
        position: bytes,
    ) -> None:
        """Record the current state of some paths.

        ``rows`` holds each path's key and, if it has a text, the text's ``hash``. ``gone`` lists
        deleted paths. ``span`` is a key range, excluding its start and including its end, for
        which ``rows`` is complete. ``position`` is the updater's new position.
        """
        with self._transaction():
            if span is not None:
                known = {key for key, _ in rows}
                gone = [key for key in self._list_keys_between(*span) if key not in known]
            for key in gone:
                self._remove(key)
            for key, content in rows:
                self._put(key, content)
            self._db.execute("REPLACE INTO notes VALUES (?, ?)", (_POSITION, position))

    def due_texts(self, now_ms: int, limit: int) -> list[PendingText]:
        """Return texts that are due for extraction: the newest, or else postponed texts."""
        new = self._db.execute(_NEWEST, (ExtractionState.WAITING, limit)).fetchall()
        rows = (
            new
            or self._db.execute(_POSTPONED, (ExtractionState.WAITING, now_ms, limit)).fetchall()
        )
        with self._transaction():
            for text, *_ in rows:
                self._delete_if_unreferenced(text)
        return [PendingText(*row) for row in rows if row[1] is not None]

    def buffer_file_bytes(self, at: int, piece: bytes) -> None:
        """Buffer the bytes of a file at an offset, for `extract_text`."""
        self._file_bytes[at:] = piece

    def extract_text(self, text: int, kind: ExtractorKind) -> None:
        """Extract and index the text of the buffered file, or record the failure.

        The text is committed by `commit_texts`, or by the next call that writes something else.
        """
        data, self._file_bytes = bytes(self._file_bytes), bytearray()
        try:
            found = read_text(kind, data)
        except MemoryError:
            self.record_failure(text, "it takes too much memory to read")
            return
        except Exception as error:  # noqa: BLE001  # each library raises its own types
            self.record_failure(
                text, f"it is damaged, encrypted or of another format: {error}".strip(": ")
            )
            return
        rest = (
            self._compress(found[HEAD_CHARS:].encode("utf-8", "replace"))
            if found[HEAD_CHARS:]
            else None
        )
        with self._transaction(commit=False):
            self._db.execute(
                "UPDATE texts SET state = ?, reason = NULL, head = ?, rest = ? WHERE id = ?",
                (
                    ExtractionState.READ,
                    found[:HEAD_CHARS].encode("utf-8", "replace").decode(),
                    rest,
                    text,
                ),
            )
            if found.strip():
                self._db.execute(
                    "INSERT INTO words (rowid, tokens) VALUES (?, ?)",
                    (text, separate_words(fold(found))),
                )

    def commit_texts(self) -> None:
        """Commit the texts that were extracted since the last commit."""
        with self._transaction():
            pass

    def record_failure(self, text: int, reason: str, state: int = ExtractionState.FAILED) -> None:
        """Record that the text of a file cannot be extracted."""
        with self._transaction():
            self._db.execute(
                "UPDATE texts SET state = ?, reason = ? WHERE id = ?", (state, reason[:200], text)
            )

    def postpone(self, text: int, due_ms: int) -> None:
        """Postpone a text whose content is unavailable or slow to extract."""
        with self._transaction():
            self._db.execute("UPDATE texts SET due = ? WHERE id = ?", (due_ms, text))

    def retry_postponed(self) -> None:
        """Make the texts whose content was unavailable due now."""
        with self._transaction():
            self._db.execute(
                "UPDATE texts SET due = 0 WHERE state = ? AND due > ?",
                (ExtractionState.WAITING, DUE_SLOW_RETRY),
            )

    def delete_unused_texts(self) -> bool:
        """Delete a batch of unreferenced texts. Return whether more may remain."""
        rows = self._db.execute("SELECT text FROM loose LIMIT ?", (_CLEANUP_BATCH,)).fetchall()
        with self._transaction():
            for [text] in rows:
                self._delete_if_unreferenced(text)
                self._db.execute("DELETE FROM loose WHERE text = ?", (text,))
        return len(rows) == _CLEANUP_BATCH

    def close(self) -> None:
        """Close the file."""
        self._db.close()

    @contextmanager
    def _transaction(self, *, commit: bool = True) -> Iterator[None]:
        if not self._db.in_transaction:
            self._db.execute("BEGIN IMMEDIATE")
        try:
            yield
            if commit:
                self._db.execute("COMMIT")
        except BaseException:
            with suppress(sqlite3.Error):
                self._db.execute("ROLLBACK")
            raise

    def _list_keys_between(self, after: bytes, upto: bytes | None) -> list[bytes]:
        query, values = "SELECT key FROM entries WHERE key > ?", [after]
        if upto is not None:
            query, values = f"{query} AND key <= ?", [after, upto]
        return [key for [key] in self._db.execute(query, values)]

    def _put(self, key: bytes, content: bytes) -> None:
        text = self._get_or_create_text_id(content) if content else None
        old = self._db.execute("SELECT id, text FROM entries WHERE key = ?", (key,)).fetchone()
        if old is None:
            row = self._db.execute("INSERT INTO entries (key, text) VALUES (?, ?)", (key, text))
            self._db.execute(
                "INSERT INTO names (rowid, tokens) VALUES (?, ?)",
                (row.lastrowid, name_tokens(key)),
            )
        elif old[1] != text:
            self._queue_for_cleanup(old[1])
            self._db.execute("UPDATE entries SET text = ? WHERE id = ?", (text, old[0]))

    def _get_or_create_text_id(self, content: bytes) -> int:
        """Return the text ID for a content hash. A new text is queued for extraction."""
        known = self._db.execute("SELECT id FROM texts WHERE hash = ?", (content,)).fetchone()
        if known is not None:
            return int(known[0])
        new = "INSERT INTO texts (hash, state) VALUES (?, ?)"
        return int(self._db.execute(new, (content, ExtractionState.WAITING)).lastrowid or 0)

    def _remove(self, key: bytes) -> None:
        old = self._db.execute("SELECT id, text FROM entries WHERE key = ?", (key,)).fetchone()
        if old is not None:
            self._db.execute("DELETE FROM entries WHERE id = ?", (old[0],))
            self._db.execute(
                "INSERT INTO names (names, rowid, tokens) VALUES ('delete', ?, ?)",
                (old[0], name_tokens(key)),
            )
            self._queue_for_cleanup(old[1])

    def _queue_for_cleanup(self, text: int | None) -> None:
        if text is not None:
            self._db.execute("INSERT OR IGNORE INTO loose VALUES (?)", (text,))

    def _delete_if_unreferenced(self, text: int) -> None:
        """Delete a text if no path refers to it. The words table needs its tokens to do so."""
        row = self._db.execute(_UNUSED, (text,)).fetchone()
        if row is None:
            return
        if (found := full_text(*row)).strip():
            self._db.execute(
                "INSERT INTO words (words, rowid, tokens) VALUES ('delete', ?, ?)",
                (text, separate_words(fold(found))),
            )
        self._db.execute("DELETE FROM texts WHERE id = ?", (text,))
