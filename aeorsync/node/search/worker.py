"""Starts the indexer process (`search.process`) on demand and sends requests to it."""

from pathlib import Path
from typing import Any

from aeorsync.errors import UnavailableError
from aeorsync.runtime.worker import WorkerProcess
from aeorsync.system import files


class IndexerProcess(WorkerProcess):
    """A handle to the indexer process. Thread-safe, with one call at a time."""

    def __init__(self, path: Path) -> None:
        """Initialize the handle without starting the process. ``path`` is the index file."""
        super().__init__("aeorsync.node.search.process", str(path))
        self.path = path
        self._file: tuple[int, int] | None = None

    def call(self, name: str, *arguments: object, **limits: float) -> Any:  # noqa: ANN401
        """Call a method of `search.index.SearchIndex`.

        Raises `UnavailableError` after a disk error, in which case nothing was changed.
        """
        with self._lock:
            result, failure = super().call(name, *arguments, **limits)
            if failure is not None:
                raise UnavailableError(f"the search index cannot be written: {failure}")
            self._file = self._file or _file_identity(self.path)
            return result

    def stop_if_file_is_lost(self) -> None:
        """Stop the process if its index file was deleted or replaced.

        The next call restarts it.
        """
        if self._file is not None and _file_identity(self.path) != self._file:
            self.stop()
            self._file = None


def _file_identity(path: Path) -> tuple[int, int] | None:
    try:
        found = files.stat(path, follow_symlinks=True)
    except FileNotFoundError:
        return None
    return found.st_dev, found.st_ino
