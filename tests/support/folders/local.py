"""A local folder with its ledger and a scanner."""

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from msgspec.structs import replace

from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.disk.file_content import read_files
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import Problem
from aeorsync.device.folder.model.local import Fingerprint, LocalChange, SyncedState
from aeorsync.device.folder.scan.ignore import Ignore
from aeorsync.device.folder.scan.scan import Scan
from aeorsync.runtime.clock import SystemClock

AHEAD_NS = 60_000_000_000


class AheadClock(SystemClock):
    """A clock ahead of the disk, so that no file is too recent to trust its timestamp."""

    def now_ns(self) -> int:
        return super().now_ns() + AHEAD_NS


class ScannedFolder:
    """A folder, its ledger and its ignore rules."""

    def __init__(self, base: Path) -> None:
        self.path = base / "folder"
        self.path.mkdir(exist_ok=True)
        self.root = SafeRoot(self.path, "0123abcd")
        self.ledger = Ledger(base / "ledger.sqlite3")
        self.problems: list[Problem] = []
        self.clock: SystemClock = AheadClock()
        self.rules = Ignore.parse(on_problem=self.problems.append)

    def ignore(self, exclude: Sequence[str] = (), include: Sequence[str] = ()) -> None:
        """Scan with these patterns from now on."""
        self.rules = Ignore.parse(include, exclude, self.problems.append)

    def close(self) -> None:
        self.ledger.close()
        self.root.close()

    def new_scan(self) -> Scan:
        self.problems.clear()
        return Scan(self.root, self.ledger, self.rules, self.clock, self.problems.append)

    def make(self, *paths: str) -> None:
        """Write files whose content is their own path."""
        for path in paths:
            (self.path / path).parent.mkdir(parents=True, exist_ok=True)
            (self.path / path).write_text(path)

    def scan(self, *paths: str) -> dict[str, LocalChange]:
        scan = self.new_scan()
        found = list(scan.changes_at(paths) if paths else scan.all_changes())
        assert len({one.path for one in found}) == len(found)
        by_path = {one.path: one for one in found}
        unread = {one.path: one.fingerprint for one in found if one.is_unread}
        fresh = read_files(self.root, unread, keep_data=False)  # as the upload does
        for path, content in fresh.contents.items():
            by_path[path] = replace(by_path[path], content=content, is_unread=False)
        return {path: one for path, one in by_path.items() if path not in fresh.failed}

    def record_synced(self, found: dict[str, LocalChange]) -> None:
        """Record all changes as synced."""
        with self.ledger.transaction():
            for path, one in found.items():
                if one.fingerprint is None:
                    self.ledger.forget([path])
                    continue
                content = one.content.hash if one.content else one.target.encode()
                chunks = one.content.chunks if one.content else b""
                synced = SyncedState(
                    one.fingerprint, one.mtime_ns, content, chunks, is_racy=one.is_racy
                )
                self.ledger.record_synced([(path, synced)])


def put(folder: Directory, name: str, expected: Fingerprint | None, text: str = "theirs") -> None:
    """Replace the expected entry with a file, as a download does."""
    with closing(folder.create_staged_file()) as staged:
        staged.write(text.encode())
        staged.set_times_and_mode(1_000_000_007, executable=False)
        folder.install_staged(staged, name, expected)


def change(folder: Directory, verb: str, name: str, seen: Fingerprint) -> None:
    """Run one of the two operations that can lose a file: "place" (replace) or "remove"."""
    folder.remove(name, seen) if verb == "remove" else put(folder, name, seen)


def texts(folder: Path) -> dict[str, str]:
    """Return the content of each file in a folder, including temporary files."""
    return {path.name: path.read_text() for path in folder.iterdir()}
