"""Edits ``aeorsync.toml``, and preserves its comments, formatting and other settings. Blocking.

Each edit is applied to the file as it is at that moment. If the file changes meanwhile, the edit
is applied again to the new text.
"""

import re
import threading
from collections.abc import Callable, MutableMapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from msgspec.structs import replace

from aeorsync.config import folders
from aeorsync.config.folders import SyncFolder
from aeorsync.config.values import Exit, RawValue, config_error
from aeorsync.core.reconcile import Direction
from aeorsync.core.text import decode_text
from aeorsync.errors import BusyError, NotFoundError, StartupError
from aeorsync.runtime import durable, presence

Document = MutableMapping[str, Any]
_ATTEMPTS: Final = 3
_edit_lock: Final = threading.Lock()


def add(file: Path, folder: SyncFolder) -> SyncFolder:
    """Add a folder to a file, which is created if needed, and return the folder as listed.

    An existing entry with the same local and remote path is kept. If the server's address has
    changed, only its ``remote`` and ``profile`` are replaced. Raises `StartupError` if the file is
    invalid or unwritable, or if the folder overlaps another folder.
    """
    listed = folders.load_if_exists(file)
    old = next((entry for entry in listed if entry.local == folder.local), None)
    if old is not None and old.remote == folder.remote:
        return old
    if old is not None and old.remote.path == folder.remote.path:
        update(file, old.local, remote=_remote_url(folder), profile=folder.profile)
        return replace(old, remote=folder.remote, profile=folder.profile or old.profile)
    folders.check_can_be_added(folder.local, listed, file)
    table = _without_unset(
        local=str(folder.local),
        remote=_remote_url(folder),
        profile=folder.profile,
        direction=None if folder.direction is Direction.BOTH else folder.direction.value,
        home=folder.home,
        exclude=list(folder.exclude),
    )

    def change(document: Document) -> None:
        if "sync" in document:
            document["sync"].append(table)
        else:
            document["sync"] = [table]

    edit(change, file)
    return folder


def remove(local: Path) -> None:
    """Remove a folder's table."""

    def change(document: Document) -> None:
        tables = document["sync"]
        del tables[tables.index(_find_table(document, local))]
        if not tables:
            del document["sync"]

    edit(change)


def update(file: Path | None, local: Path, /, **settings: object) -> None:
    """Change settings of a listed folder. Those that are None or false stay as they are."""

    def change(document: Document) -> None:
        _find_table(document, local).update(_without_unset(**settings))

    edit(change, file)


def set_remote_path(file: Path, folder: SyncFolder, path: str) -> None:
    """Replace the server path of a listed folder, unless its table has changed."""
    if folder in folders.load_if_exists(file):
        update(file, folder.local, remote=_remote_url(folder.at_path(path)))


def _remote_url(folder: SyncFolder) -> str:
    """Return a folder's ``remote``. Only percent signs and whitespace in its path are quoted."""
    quoted_path = re.sub(r"[%\s]", lambda match: quote(match[0]), folder.remote.path)
    return folder.remote.url + quoted_path


def _without_unset(**settings: object) -> Document:
    """Return the settings that have a value: not None, false or empty."""
    return {key: value for key, value in settings.items() if value}


def set_bandwidth_limit(kilobytes_per_second: int) -> None:
    """Set the limit for all folders. Zero removes it."""

    def change(document: Document) -> None:
        if kilobytes_per_second:
            document["bandwidth_limit"] = kilobytes_per_second
        else:
            document.pop("bandwidth_limit", None)

    edit(change)


def set_exclusion(local: Path, pattern: str, *, is_excluded: bool) -> None:
    """Make a pattern the last one in a folder's ``exclude``, or remove it from there."""

    def change(document: Document) -> None:
        table = _find_table(document, local)
        patterns = table.get("exclude", [])
        is_last = len(patterns) > 0 and patterns[-1] == pattern
        if is_excluded and is_last:
            return
        # The list is edited in place, which preserves its comments and formatting.
        for index in reversed(range(len(patterns))):
            if patterns[index] == pattern:
                del patterns[index]
        if not is_excluded:
            return
        if "exclude" in table:
            patterns.append(pattern)
        else:
            table["exclude"] = [pattern]

    edit(change)


def _find_table(document: Document, local: Path) -> Document:
    tables: list[Document] = document.get("sync", [])
    for table in tables:
        written_path = RawValue(str(table.get("local", "")), "local")
        if folders.parse_local(written_path) == local:
            return table
    raise NotFoundError(f"{local} is no longer listed in aeorsync.toml; nothing was changed")


def edit(change: Callable[[Document], None], file: Path | None = None) -> None:
    """Apply a change to a file, by default the user's. ``change`` may be called several times."""
    file = (file or folders.find_config_file()).resolve()
    with _edit_lock:
        for _ in range(_ATTEMPTS):
            before = _read(file)
            folders.load_if_exists(file)  # reports errors in the file
            after = _edit_text(decode_text(before), change, file).encode()
            if _read(file) != before:
                continue  # another program has written the file meanwhile
            if after != before:
                _write(file, after)
            return
    raise BusyError(f"another program keeps changing {file}; nothing was changed. Try again")


def _write(file: Path, content: bytes) -> None:
    try:
        durable.make_private_parent(file)
        mode = file.stat().st_mode & 0o777 if presence.exists(file) else 0o600
        durable.write_atomically(file, content, mode=mode)
    except OSError as error:
        text = f"{file}: cannot be written: {error.strerror}; nothing was changed"
        raise StartupError(text, Exit.FAILED) from error


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return b""


def _edit_text(text: str, change: Callable[[Document], None], file: Path) -> str:
    """Return the changed text, after checking with a second parser that it means the same."""
    # These are slow to import, and often not needed.
    import tomllib  # noqa: PLC0415

    import tomlkit  # noqa: PLC0415
    from tomlkit.exceptions import TOMLKitError  # noqa: PLC0415

    has_only_crlf = "\r\n" in text and text.count("\r\n") == text.count("\n")
    try:
        expected = tomllib.loads(text)
        change(expected)
        if expected == tomllib.loads(text):
            return text
        if has_only_crlf:
            text = text.replace("\r\n", "\n")
        if text and not text.endswith("\n"):
            text += "\n"  # tomlkit would append a table to an unterminated last line
        document = tomlkit.parse(text)
        change(document)
        edited = document.as_string()
        if tomllib.loads(edited) == expected:
            return edited.replace("\n", "\r\n") if has_only_crlf else edited
    except TOMLKitError, ValueError:
        pass
    raise config_error(
        f"{file} is formatted in a way that cannot be edited automatically; nothing was changed. "
        "Edit it by hand"
    )
