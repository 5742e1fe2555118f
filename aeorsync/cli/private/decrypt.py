"""Implements ``aeorsync private decrypt``, which decrypts a local copy of a private folder.

Each folder of the output is opened from the one above it, never through a symlink, so nothing is
written outside. A file appears under its name only after its whole content was verified against
its authenticated header.
"""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from aeorsync.cli.commands import UsageError
from aeorsync.cli.files.hashes import hash_open_file
from aeorsync.cli.files.transfer_report import TransferReport
from aeorsync.cli.passphrases import ask_passphrase
from aeorsync.client.calls.destinations import (
    Destination,
    NameClashError,
    find_other_spelling,
    same_entry_reason,
)
from aeorsync.client.calls.downloads import PartialDownload
from aeorsync.client.model import Entry
from aeorsync.client.private import vault
from aeorsync.client.private.pieces import PieceSplitter
from aeorsync.config.requests import error_text, exit_code_of
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.private import layout, seals
from aeorsync.core.private.keys import NAME_CONTINUATION, FolderKey
from aeorsync.core.private.seals import Seal
from aeorsync.core.private.slots import KeySlot
from aeorsync.device.folder.disk import names
from aeorsync.errors import DECODE_ERRORS, AeorError, ConflictError, CorruptError, ForgedError
from aeorsync.runtime import durable, presence
from aeorsync.system import files
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.wire.limits import MIB

_PATH_TAKEN_MESSAGE: Final = "another file exists at this path; it was not overwritten"


def decrypt_folder(folder: Path, output: Path, *, as_json: bool) -> None:
    """Decrypt every file that can be decrypted, and report those that cannot."""
    store = _find_encrypted_store(folder)
    if output.resolve().is_relative_to(store.resolve()):
        raise UsageError(f"{output} is inside {store}: choose an output folder outside it")
    report = TransferReport()
    try:
        key = _unlock(store)
        durable.make_folders(output, mode=0o700)
        with _open_folder(store) as source, _open_folder(output) as top:
            _Decryptor(key, top, report).decrypt_directory(source, "")
    except (OSError, AeorError) as error:
        code = getattr(error, "exit_code", None) or exit_code_of(error)
        raise CommandError(error_text(error), code) from error
    except KeyboardInterrupt as error:
        text = "interrupted; run the same command to resume"
        raise CommandError(text, Exit.INTERRUPTED) from error
    report.print_summary("decrypted", as_json=as_json, is_quiet=False)


def _find_encrypted_store(folder: Path) -> Path:
    """Find the encrypted store: the given folder, its sibling, or its only store subfolder."""
    with suppress(OSError):
        inside = list(folder.glob(f"*{layout.SUFFIX}")) if folder.is_dir() else []
        for one in [folder, Path(f"{folder}{layout.SUFFIX}"), *inside[: len(inside) == 1]]:
            if (one / layout.KDF_FILE).is_file():
                return one
    hint = "unpack it first" if folder.suffix == ".zip" else f"it has no {layout.KDF_FILE}"
    raise CommandError(f"{folder} is not a copy of a private folder: {hint}", Exit.NOT_FOUND)


def _unlock(store: Path) -> FolderKey:
    name = str(store).removesuffix(layout.SUFFIX)
    kdf = vault.parse_kdf(name, _read_small_file(store / layout.KDF_FILE))
    members = []
    for file in sorted(presence.glob(store / layout.KEYS_DIR, "*.json")):
        with suppress(OSError, ForgedError, *DECODE_ERRORS):
            members.append(
                vault.StoredSlot("", "", msgspec.json.decode(_read_small_file(file), type=KeySlot))
            )
    return vault.open_with_passphrase(name, kdf, members, ask_passphrase(name))[0]


def _read_small_file(file: Path) -> bytes:
    with _open_regular_file(str(file), None) as opened:
        return opened.read(MIB)


@contextmanager
def _open_regular_file(name: str, folder: int | None) -> Iterator[BinaryIO]:
    """Open a file to read; nodes have only files in a private folder."""
    if not stat.S_ISREG(files.stat(name, folder).st_mode):
        raise ForgedError("it was written without the key")
    with os.fdopen(files.open_to_read(name, folder), "rb") as file:
        yield file


def _open_folder(name: str | Path, parent: int | None = None) -> AbstractContextManager[int]:
    """Open a folder. Below a ``parent``, a symlink is not followed."""
    return FileDescriptor(
        files.open_directory(name)
        if parent is None
        else files.open_subdirectory(str(name), parent)
    )


class _Decryptor:
    """Decrypts one folder. Blocking."""

    def __init__(self, key: FolderKey, top: int, report: TransferReport) -> None:
        self._key = key
        self._top = top
        self._report = report

    def decrypt_directory(self, source: int, parent: str) -> None:
        """Decrypt the contents of an open folder, whose encrypted path is ``parent``."""
        found = sorted(
            (one.name, one.is_dir(follow_symlinks=False)) for one in files.list_entries(source)
        )
        for name, is_folder in found:
            if not parent and name in {layout.RECORDS_DIR, layout.IGNORE_FILE}:
                continue
            path = hidden = parent + name
            try:
                if not (
                    is_folder
                    and name.endswith(NAME_CONTINUATION)
                    and not parent.endswith(f"{NAME_CONTINUATION}/")
                ):
                    path = self._key.decrypt_path(hidden)
                    self._decrypt_entry(source, name, path, is_folder=is_folder)
                if is_folder:
                    with _open_folder(name, source) as inner:
                        self.decrypt_directory(inner, f"{hidden}/")
            except ForgedError as error:
                self._report.record_forged(path, f"forged: {error.message}")
            except (AeorError, OSError) as error:
                reason = error.strerror if isinstance(error, OSError) else error.message
                self._report.problems.append((path, reason or str(error)))

    def _decrypt_entry(self, source: int, name: str, path: str, *, is_folder: bool) -> None:
        if error_message := names.path_error(path):
            raise ConflictError(error_message)
        *parents, own = path.split("/")
        with self._open_output_folder(parents) as folder:
            if other := find_other_spelling(own, folder):
                raise NameClashError(same_entry_reason(other))
            if is_folder:
                with self._open_output_folder([*parents, own]):
                    return
            with _open_regular_file(name, source) as file:
                pieces = _read_encrypted_pieces(file)
                seal = seals.decrypt_seal(self._key, next(pieces, b""), path, None)
                if _is_already_decrypted(folder, own, seal):
                    self._report.skipped += 1
                    return
                if seal.kind == "file":
                    self._write_decrypted_file(Destination(Path(path), folder), seal, pieces)
                elif error_message := names.link_target_error(seal.target):
                    raise ConflictError(error_message)
                else:
                    files.make_symlink(seal.target, own, folder)
        self._report.transferred.append(path)
        self._report.size += seal.size

    @contextmanager
    def _open_output_folder(self, parents: list[str]) -> Iterator[int]:
        """Open a folder in the output, creating it and its parents if needed."""
        with ExitStack() as stack:
            folder = self._top
            for name in parents:
                with suppress(FileExistsError):
                    files.make_directory(name, folder)
                try:
                    folder = stack.enter_context(_open_folder(name, folder))
                except OSError as error:
                    if error.errno in {errno.ELOOP, errno.ENOTDIR}:
                        raise ConflictError(_PATH_TAKEN_MESSAGE) from error
                    raise
            yield folder

    def _write_decrypted_file(self, to: Destination, seal: Seal, pieces: Iterator[bytes]) -> None:
        entry = Entry(
            path=seal.path,
            size=seal.size,
            content_hash=seal.content.hex(),
            executable=bool(seal.mode & 0o100),
            mtime_ns=seal.mtime_ns,
            mode=f"{seal.mode & 0o777:03o}",
        )
        with PartialDownload(to.path, entry, overwrite=False, directory=to.directory) as part:
            part.drop()
            try:
                for piece in pieces:
                    part.add([self._key.from_chunk(piece)])
                part.finish()  # which compares the hash of the whole
            except CorruptError as error:
                raise ForgedError("its chunks differ from those that were written") from error
            except BaseException:
                part.drop()
                raise


def _read_encrypted_pieces(file: BinaryIO) -> Iterator[bytes]:
    splitter = PieceSplitter()
    while data := file.read(MIB):
        yield from splitter.feed(data)
    splitter.finish()


def _is_already_decrypted(folder: int, name: str, seal: Seal) -> bool:
    """Whether the output has that version already; raises `ConflictError` if it has another."""
    try:
        mode = files.stat(name, folder).st_mode
    except FileNotFoundError:
        return False
    if seal.kind == "symlink" and stat.S_ISLNK(mode):
        if files.read_symlink(name, folder) == seal.target:
            return True
    elif seal.kind == "file" and stat.S_ISREG(mode):
        with _open_regular_file(name, folder) as file:
            if hash_open_file(file) == seal.content:
                return True
    raise ConflictError(_PATH_TAKEN_MESSAGE)
