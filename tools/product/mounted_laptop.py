"""A laptop of the whole-product test whose folder is an ``aeorsync mount``."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.runtime import private_marker
from tests.support.folders.mounted import MountProcess
from tests.support.loopback.relay import Relay
from tools.folders.trees import Leaf, Seen, Tree, leaf_at
from tools.product.laptop import Laptop
from tools.product.model import InvariantError, Placed
from tools.product.scripts import TOP
from tools.product.site import Deployment

CACHE_BYTES: Final = 1000
"""Room for about four files, so that most runs evict some."""


@dataclass
class MountedLaptop(Laptop):
    """A mount behind a relay. It is offline when a watching client would be asleep.

    Attributes:
        pinned: The versions that a ``mount pin`` has reported as available offline.
    """

    pinned: set[Placed] = field(default_factory=set)

    def mount(self, site: Deployment, path: str = TOP, *flags: str, **environment: str) -> None:
        account = self.account
        self._relay = site.enter(Relay(self.node.port))
        url = self._relay.url.replace("http:", "https:") if site.ca_file else self._relay.url
        account.url = account.environment["AEORSYNC_URL"] = url
        flags += ("--cache-size", str(CACHE_BYTES), "--max-delete", self.max_delete)
        self.process = MountProcess(
            account.home, url + path, None, *flags, **account.environment | environment
        )
        site.enter(self.process)
        self.folder, self.watcher = self.process.path, self.process.process
        self.root = self.folder
        self._state = self.process.state

    def remount(self) -> None:
        self.process.start()
        self.watcher = self.process.process

    @property
    def route(self) -> str:
        return "mount"

    # The disk

    def entries(self) -> Tree:
        """List the mount. The hashes come from its state, since a read would fill the cache."""
        found: Tree = {}
        with Ledger(self._state.record.ledger, read_only=True) as ledger:
            for entry in _list_recursively(self.folder):
                path = Path(entry).relative_to(self.folder).as_posix()
                leaf = leaf_at(self._state.backing / path)
                if leaf is None and (synced := ledger.synced_state(path)):
                    leaf = Leaf("file", synced.content.hex(), _is_executable(entry))
                if leaf is not None and path != private_marker.FILE:
                    found[path] = leaf
        return found

    def is_local(self, path: str) -> bool:
        return os.path.lexists(self._state.backing / path)

    def evictable_bytes(self) -> int:
        with Ledger(self._state.record.ledger, read_only=True) as ledger:
            pinned = {path for _, path in self.pinned}
            return sum(size for path, size, _ in ledger.online.local_files() if path not in pinned)

    def differences(self, server: Seen) -> dict[str, str]:
        """A conflict of a file that is not downloaded has no copy, but must be recorded."""
        with Ledger(self._state.record.ledger, read_only=True) as ledger:
            copies = {
                path: some
                for path, some in server.copies.items()
                if self.is_local(path) or path not in ledger.journal.conflicts
            }
        return super().differences(Seen(server.tree, copies, []))

    def write(self, path: str, body: bytes, *, is_renamed: bool = False) -> None:
        super().write(path, body, is_renamed=is_renamed)
        if (self.folder / path).read_bytes() != body:
            raise InvariantError("truth", "a mount does not show what was written", path)

    def temporary_file(self, path: str) -> Path:
        return (self.folder / path).with_name("saving.tmp")

    # The client

    def record(self) -> FolderRecord:
        return self._state.record

    def status(self) -> dict[str, Any]:
        return self.process.status()

    def output(self) -> str:
        return self.process.output

    def release_command(self) -> tuple[object, ...]:
        return "mount", "release", self.folder

    def set_asleep(self, *, is_asleep: bool) -> None:
        if is_asleep:
            self._relay.cut()
        else:
            self._relay.restore()
        self.is_asleep = is_asleep

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Do nothing, because the process has to serve the steps."""
        yield

    def close(self) -> None:
        if self.watcher:
            self.process.close()
            self.watcher = None


def _list_recursively(directory: Path | str) -> Iterator[os.DirEntry[str]]:
    """Unlike `os.walk`, raise any error other than that of a concurrent deletion."""
    try:
        entries = list(os.scandir(directory))
    except FileNotFoundError, NotADirectoryError:
        return
    for entry in entries:
        yield entry
        if entry.is_dir(follow_symlinks=False):
            yield from _list_recursively(entry.path)


def _is_executable(entry: os.DirEntry[str]) -> bool:
    try:
        return bool(entry.stat(follow_symlinks=False).st_mode & 0o100)
    except FileNotFoundError, NotADirectoryError:
        return False
