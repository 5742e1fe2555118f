"""A folder on a real node, plain or private, and a mount of it through a relay."""

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync import Client
from aeorsync.core.private.slots import Kdf
from aeorsync.errors import NotFoundError
from aeorsync.runtime import private_marker
from tests.support.folders.mounted import MountProcess
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess
from tests.support.private.fast_kdf import derive_keys
from tests.support.processes import patches

PASSPHRASE = "a long enough passphrase"
_NUMBERS = count()


class Place:
    """``server`` reaches the folder directly, and ``mount`` through ``relay``."""

    def __init__(
        self, stack: ExitStack, node: NodeProcess, base: Path, *, is_private: bool, relay=Relay
    ) -> None:
        self.node, self.root = node, f"/place-{next(_NUMBERS)}"
        stack.enter_context(patch.object(Kdf, "derive_keys", derive_keys))
        self.relay = stack.enter_context(relay(node.port))
        self.server = stack.enter_context(Client(node.url, node.key))
        if is_private:
            self.server.make_private(self.root, passphrase=PASSPHRASE)
            self.server = self.server.private(self.root, passphrase=PASSPHRASE)
        url = self.relay.url + self.root
        self.mount = MountProcess(base, url, node.key, AEORSYNC_PASSPHRASE=PASSPHRASE)
        self.mount.environment |= patches.patched(patches.FAST_KDF)
        stack.callback(self.mount.close)

    def start(self, files: dict[str, bytes], *flags: str) -> Path:
        """Put files on the server, mount them, and return the mount point."""
        for path, data in files.items():
            self.put(path, data)
        self.mount.flags = flags
        self.mount.start()
        return self.mount.path

    def put(self, path: str, data: bytes) -> None:
        self.server.put(f"{self.root}/{path}", data)

    def read(self, path: str) -> bytes | None:
        try:
            return self.server.read(f"{self.root}/{path}")
        except NotFoundError:
            return None

    def remote_files(self) -> dict[str, bytes]:
        entries = self.server.walk(self.root)
        paths = [one.path.removeprefix(f"{self.root}/") for one in entries if one.kind == "file"]
        return {path: self.read(path) for path in paths}

    def is_local(self, path: str) -> bool:
        return (self.mount.state.backing / path).exists()

    def await_shown(self, path: str, data: bytes | None) -> None:
        """Wait until the mount is idle, and assert that it shows this content."""
        await_idle(self.mount)
        assert read_or_none(self.mount.path / path) == data


@contextmanager
def place_on(node: NodeProcess, base: Path, *, is_private=False, relay=Relay) -> Iterator[Place]:
    with ExitStack() as stack:
        yield Place(stack, node, base, is_private=is_private, relay=relay)


def read_or_none(path: Path) -> bytes | None:
    """Return a file's content; None if it is missing, or the server has just dropped it."""
    try:
        return path.read_bytes()
    except OSError as error:
        if error.errno not in {errno.ENOENT, errno.EIO}:
            raise
        return None


def files_in(top: Path) -> dict[str, bytes | None]:
    return {
        Path(folder, name).relative_to(top).as_posix(): read_or_none(Path(folder, name))
        for folder, _, names in os.walk(top)
        for name in names
        if name != private_marker.FILE
    }


def error_of(action: Callable[[], object]) -> int:
    with pytest.raises(OSError) as caught:
        action()
    return caught.value.errno


def names_in(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir() if path.name != private_marker.FILE)
