"""Creates and redeems the single-use links that open the page. Blocking.

Every process of the user can create a link, because links are files in a private directory:

    $XDG_STATE_HOME/aeorsync/desktop/page/
        running           locked while the page is served
        port              the port that it is served on
        <hash>.link       one unused link, named by the hash of its code and the port

The code is in the URL's fragment, which browsers send to no server. The page posts it.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from enum import Enum
from pathlib import Path
from typing import Final
from urllib.parse import quote, urlencode

import msgspec
from blake3 import blake3

from aeorsync.config.values import Exit
from aeorsync.config.xdg import app_directory
from aeorsync.device.desktop.page import folders
from aeorsync.device.folder.ledger.lock import is_locked, try_lock_briefly
from aeorsync.device.service.folder_list import ListedFolder
from aeorsync.errors import BusyError, StartupError
from aeorsync.runtime import durable, randomness, state_files
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import files, locks
from aeorsync.system.interface.files import FileDescriptor

HOST: Final = "127.0.0.1"
LIFETIME_MS: Final = 120_000
"""Long enough for a browser to start on a slow computer."""
_LOCK_FILE: Final = "running"
_PORT_FILE: Final = "port"


class View(Enum):
    """What a link opens."""

    START = "start"
    FILES = "files"
    SHARE = "share"
    HISTORY = "history"
    CONFLICTS = "conflicts"


class _StoredLink(msgspec.Struct, frozen=True):
    created_at: int
    destination: str  # a URL on the page's origin


def create_link(view: View = View.START, path: Path | None = None) -> str:
    """Return a URL that opens the page once. All views but the start page need a local path.

    Raises:
        StartupError: The page is not being served, or the path is not in a synced folder.
    """
    destination = "/" if path is None else _destination(view, path)
    port = _read_port()
    if port is None:
        raise StartupError("the desktop app is not running; run: aeorsync desktop", Exit.FAILED)
    code = randomness.token_hex(32)
    stored = _StoredLink(SystemClock().now_ms(), destination)
    durable.write_atomically(_link_file(code, port), msgspec.json.encode(stored))
    return f"http://{HOST}:{port}/#link={code}"


def redeem_link(code: str, port: int) -> str | None:
    """Use up a link and return its destination; None if it is unknown, used or expired.

    Calls must not overlap.
    """
    file = _link_file(code, port)
    try:
        stored = state_files.read_json(file, _StoredLink)
        if stored is None:
            return None
        files.remove(file)
    except OSError, StateFileError:  # the page tells the user to open a new link
        return None
    is_valid = abs(SystemClock().now_ms() - stored.created_at) < LIFETIME_MS
    return stored.destination if is_valid else None


@contextmanager
def publish_port(port: int) -> Iterator[None]:
    """Let other processes create links within the block. Links of earlier runs are deleted."""
    directory = _directory()
    for one in (directory.parent.parent, directory.parent, directory):
        durable.make_folders(one, mode=0o700)
    with FileDescriptor(locks.open_lock_file(directory / _LOCK_FILE)) as handle:
        if not try_lock_briefly(handle):
            raise BusyError("another aeorsync process is already serving the desktop page")
        _remove_port_and_links(directory)
        durable.write_atomically(directory / _PORT_FILE, str(port).encode())
        try:
            yield
        finally:
            _remove_port_and_links(directory)


def _remove_port_and_links(directory: Path) -> None:
    for file in (directory / _PORT_FILE, *directory.glob("*.link")):
        with suppress(OSError):
            files.remove(file)


def _directory() -> Path:
    return app_directory("XDG_STATE_HOME") / "desktop" / "page"


def _link_file(code: str, port: int) -> Path:
    return _directory() / f"{blake3(f'{port} {code}'.encode()).hexdigest()}.link"


def _read_port() -> int | None:
    # After a crash the file remains, and its port may belong to another user's program.
    with suppress(OSError, StateFileError):
        if is_locked(_directory() / _LOCK_FILE):
            return state_files.read(_directory() / _PORT_FILE, int)
    return None


def _destination(view: View, path: Path) -> str:
    found = folders.locate(path)
    if found is None:
        text = f"{path} is not in a synced folder; aeorsync sync status lists them"
        raise StartupError(text, Exit.USAGE)
    folder, relative = found
    if view is View.START:
        return "/"
    if folders.is_private(folder, relative):
        return "/?private"
    # Conflict copies exist only on this disk.
    conflicts = folder.status.status_record.conflicts
    relative = next((one.path for one in conflicts if relative in one.copies), relative)
    try:
        return _console_url(view, folder, relative)
    except UnicodeEncodeError as error:
        text = f"{str(path)!a} is not synced, because its name is not valid UTF-8; rename it"
        raise StartupError(text, Exit.USAGE) from error


def _console_url(view: View, folder: ListedFolder, relative: str) -> str:
    path, is_directory = folders.server_path(folder, relative), (folder.local / relative).is_dir()
    parent, _, name = path.rpartition("/")
    query = {"folder": folders.folder_id(folder)}
    if view is View.HISTORY:
        route = f"history{quote(path.rstrip('/'))}{'?timeline' * is_directory}"
    elif view is View.CONFLICTS:
        if folder.status.status_record.scope.is_home and not relative:
            path = "/"  # includes the shares
        route = (
            f"conflicts?{urlencode({'in': path})}" if is_directory else f"conflicts{quote(path)}"
        )
    elif is_directory:
        route = f"files{quote(path.rstrip('/'))}"
    else:
        route = f"files{quote(parent)}?{urlencode({'show': name})}"
    if view is View.SHARE:
        query["share-folder" if is_directory else "share-file"] = path
    return f"/console/?{urlencode(query)}#/{route}"
