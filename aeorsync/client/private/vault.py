"""Creates and unlocks private folders, and manages their key slots and marker files.

A *root* is the path that users see for a private folder, such as ``/diary``. It is the path of the
marker file (`core.private.layout`).
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Final, NamedTuple

import msgspec

from aeorsync.client.calls.changes import diff_pages
from aeorsync.client.calls.downloads import DownloadCalls
from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.calls.uploads import uncompressed_bytes
from aeorsync.client.private.roots import store_path as store_path  # noqa: PLC0414
from aeorsync.core.chunks.packed import join_ids
from aeorsync.core.globs import MAX_GLOB
from aeorsync.core.hashing import chunk_id, parse_hash, parse_ids, require_whole_ids
from aeorsync.core.paths import path_to_literal_glob
from aeorsync.core.private import layout
from aeorsync.core.private.keys import FORMAT, KEY_SIZE, FolderKey
from aeorsync.core.private.slots import (
    GENERATED_SIZE,
    NONCE_SIZE,
    SALT_SIZE,
    Kdf,
    KeySlot,
    PassphraseKeys,
    passphrase_from_bytes,
)
from aeorsync.errors import (
    DECODE_ERRORS,
    BadRequestError,
    ConflictError,
    CorruptError,
    DeniedError,
    FolderMismatchError,
    ForgedError,
    NotFoundError,
    PassphraseError,
    PreconditionError,
    UnavailableError,
)
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.command_lines import quote
from aeorsync.wire.blobs import CommitDelete, CommitFile, CommitRequest
from aeorsync.wire.framing import Chunk, Codec
from aeorsync.wire.sync import Changes, FileAdded, LinkAdded, Loser

FIRST_LABEL: Final = "first"
RECOVERY_LABEL: Final = "recovery"
"""`FIRST_LABEL` and `RECOVERY_LABEL` are the labels of a new folder's key slots."""
NOT_UTF8_MESSAGE: Final = (
    "the passphrase is not valid UTF-8; it may be encoded as Latin-1. Nothing was changed. Switch"
    " the terminal, script or variable to UTF-8, and try again"
)
_IGNORE_ALL: Final = b"*\n", "text/plain"
_JSON: Final = "application/json"


class StoredSlot(NamedTuple):
    """A key slot as stored on the node."""

    path: str
    etag: str
    slot: KeySlot

    def label(self, key: FolderKey) -> str:
        """Return the slot's label, or an empty string if it was not created with this key."""
        with suppress(ForgedError, ValueError):
            return key.decrypt("label", self.slot.label).decode()
        return ""


async def create_folder(calls: SyncCalls, root: str, passphrase: str) -> tuple[FolderKey, str]:
    """Create an empty private folder atomically, and return its key and recovery passphrase.

    Raises:
        ConflictError: The path already exists.
    """
    if not passphrase:
        raise BadRequestError("a passphrase cannot be empty; nothing was changed")
    await require_unused_path(calls, root)
    key, recovery = FolderKey(randomness.token_bytes(KEY_SIZE)), generate_passphrase()
    kdf = Kdf(FORMAT, key.id, randomness.token_bytes(SALT_SIZE))
    files = {
        root: (layout.MARKER_CONTENT, layout.MARKER_TYPE),
        f"{store_path(root)}/{layout.IGNORE_FILE}": _IGNORE_ALL,
        f"{store_path(root)}/{layout.KDF_FILE}": (msgspec.json.encode(kdf), _JSON),
        **await _slot_file(root, key, kdf, passphrase, FIRST_LABEL),
        **await _slot_file(root, key, kdf, recovery, RECOVERY_LABEL),
    }
    try:
        await _commit_files(calls, files)
    except PreconditionError as error:
        raise _exists_error(root) from error
    return key, recovery


async def require_unused_path(calls: SyncCalls, root: str) -> None:
    """Raise `ConflictError` if the path of a new private folder already exists."""
    if not root.strip("/"):
        raise BadRequestError("the root folder cannot be private; specify a folder inside it")
    if (
        await list_changes(
            calls, [path_to_literal_glob(root), path_to_literal_glob(store_path(root))]
        )
        != Changes()
    ):
        raise _exists_error(root)


def _exists_error(root: str) -> ConflictError:
    return ConflictError(
        f"{root} or {store_path(root)} already exists. Nothing was changed. To make an "
        f"existing folder private: aeorsync private convert FOLDER {quote(root)}"
    )


def generate_passphrase() -> str:
    """Return a passphrase of 160 random bits."""
    return passphrase_from_bytes(randomness.token_bytes(GENERATED_SIZE))


async def unlock(calls: SyncCalls, root: str, passphrase: str) -> tuple[FolderKey, StoredSlot]:
    """Return the folder key and the key slot that a passphrase unlocks.

    Raises:
        PassphraseError: The passphrase unlocks no slot.
        ForgedError: The slot or ``kdf.json`` was tampered with.
        FolderMismatchError: The node has no key files for that folder.
    """
    kdf, slots = await read_keys(calls, root)
    return await blocking.run(open_with_passphrase, root, kdf, slots, passphrase)


def open_with_passphrase(
    root: str, kdf: Kdf, slots: Iterable[StoredSlot], passphrase: str
) -> tuple[FolderKey, StoredSlot]:
    """Derive keys from a passphrase and try them on the slots. See `unlock`. Blocking."""
    try:
        # Earlier releases made folders with passphrases in any encoding, so such bytes are tried.
        return open_slots(root, kdf, slots, kdf.derive_keys(passphrase))
    except PassphraseError as error:
        if _is_utf8(passphrase):
            raise
        raise PassphraseError(f"{root} was not opened: {NOT_UTF8_MESSAGE}") from error


def _is_utf8(passphrase: str) -> bool:
    """Return whether a passphrase has no undecodable bytes from a variable or a terminal."""
    try:
        passphrase.encode()
    except UnicodeEncodeError:
        return False
    return True


def open_slots(
    root: str, kdf: Kdf, slots: Iterable[StoredSlot], stretched: PassphraseKeys
) -> tuple[FolderKey, StoredSlot]:
    """Return the folder key and the slot that the derived keys unlock. See `unlock`."""
    for stored_slot in slots:
        try:
            key = stored_slot.slot.unwrap_key(stretched)
        except ForgedError as error:
            raise ForgedError(f"{root} cannot be opened: {error.message}") from error
        if key is not None and key.id == kdf.key:
            return key, stored_slot
    raise PassphraseError(f"this passphrase does not open {root}; nothing was changed")


def owner_label(label: str) -> str:
    """Return the label of a slot's owner. The recovery slot counts as the first slot."""
    return FIRST_LABEL if label in {RECOVERY_LABEL, ""} else label


async def read_kdf(calls: DownloadCalls, root: str) -> Kdf:
    """Read a folder's ``kdf.json`` in one request."""
    try:
        return parse_kdf(root, await calls.read(f"{store_path(root)}/{layout.KDF_FILE}"))
    except NotFoundError:
        return parse_kdf(root, None)


async def read_keys(calls: SyncCalls, root: str) -> tuple[Kdf, list[StoredSlot]]:
    """Return a folder's ``kdf.json`` and its readable key slots."""
    files = await list_files(
        calls, [path_to_literal_glob(f"{store_path(root)}/{layout.KEYS_DIR}") + "/*"]
    )
    data = await read_small_files(calls, files)
    kdf = parse_kdf(root, data.pop(f"{store_path(root)}/{layout.KDF_FILE}", None))
    slots = []
    for file in files:
        with suppress(KeyError, *DECODE_ERRORS):
            slot = msgspec.json.decode(data[file.path], type=KeySlot)
            slots.append(StoredSlot(file.path, file.etag or "", slot))
    return kdf, slots


def parse_kdf(root: str, data: bytes | None) -> Kdf:
    """Parse ``kdf.json``. None means that the folder has no such file."""
    if data is None:
        raise FolderMismatchError(
            f"the node has no private folder {root}: {store_path(root)} was moved or deleted, "
            "or this API key may not read it. Nothing was changed"
        )
    try:
        return Kdf.parse(data)
    except ForgedError as error:
        raise ForgedError(f"{root} cannot be opened: {error.message}") from error


async def add_slot(
    calls: SyncCalls,
    root: str,
    key: FolderKey,
    passphrase: str,
    label: str,
    replaces: Sequence[StoredSlot] = (),
) -> None:
    """Add a passphrase to a folder, and remove the ``replaces`` slots in the same commit."""
    kdf, _ = await read_keys(calls, root)
    require_key(root, kdf, key)
    await _commit_files(calls, await _slot_file(root, key, kdf, passphrase, label), replaces)


async def remove_slots(calls: SyncCalls, slots: Sequence[StoredSlot]) -> None:
    """Delete key slots. Like all deleted files, they remain in the history until purged."""
    await _commit_files(calls, {}, slots)


def require_key(root: str, kdf: Kdf, key: FolderKey) -> None:
    """Raise `FolderMismatchError` if the folder on the node has another key."""
    if kdf.key != key.id:
        raise FolderMismatchError(
            f"{root} has a different key than before: the key was renewed, or the folder was "
            "replaced. Nothing was changed"
        )


async def repair_marker(calls: SyncCalls, root: str) -> str:
    """Restore a replaced or deleted marker file or ignore file, and return a warning.

    Raises:
        FolderMismatchError: An unencrypted folder is at the path of the marker file.
    """
    ignore_file = f"{store_path(root)}/{layout.IGNORE_FILE}"
    existing = await list_changes(
        calls, [path_to_literal_glob(root), path_to_literal_glob(ignore_file)]
    )
    if any(folder.path == root for folder in existing.directories_added):
        raise FolderMismatchError(
            f"{root} is private, but the node has an unencrypted folder at that path. Nothing "
            f"was changed. Move that folder away (aeorsync mv {quote(root)} "
            f"{quote(root + '.plain')}); the marker file is then restored. To finish an "
            f"interrupted conversion: aeorsync private convert FOLDER {quote(root)}"
        )
    entries: list[FileAdded | LinkAdded] = [*existing.files_added, *existing.symlinks_added]
    if not any(one.path == ignore_file for one in entries):
        # Another device may write it first, and a limited key may have no access to it.
        with suppress(PreconditionError, DeniedError, NotFoundError):
            await _commit_files(calls, {ignore_file: _IGNORE_ALL})
    at_root = next((one for one in entries if one.path == root), None)
    if isinstance(at_root, FileAdded) and layout.is_marker_type(at_root.content_type):
        return ""
    base = "" if at_root is None else at_root.etag or ""
    with suppress(PreconditionError):  # another device wrote it first
        await _commit_files(calls, {root: (layout.MARKER_CONTENT, layout.MARKER_TYPE)}, base=base)
    if at_root is None:
        return f"the marker file {root} was deleted and has been restored"
    return (
        f"someone overwrote the marker file {root} with an unencrypted file. The marker file "
        "has been restored. Nodes can read the unencrypted file in the version history until "
        f"you purge it: aeorsync purge {quote(root)}"
    )


async def _slot_file(
    root: str, key: FolderKey, kdf: Kdf, passphrase: str, label: str
) -> dict[str, tuple[bytes, str]]:
    if not _is_utf8(passphrase):  # it would not work on other machines
        raise BadRequestError(NOT_UTF8_MESSAGE)
    stretched = await blocking.run(kdf.derive_keys, passphrase)
    slot = KeySlot.wrap_key(key, stretched, label, randomness.token_bytes(NONCE_SIZE))
    path = f"{store_path(root)}/{layout.KEYS_DIR}/{randomness.token_hex(8)}.json"
    return {path: (msgspec.json.encode(slot), _JSON)}


async def _commit_files(
    calls: SyncCalls,
    files: Mapping[str, tuple[bytes, str]],
    deleted: Sequence[StoredSlot] = (),
    *,
    base: str = "",
) -> None:
    """Commit small files with their media types. Fail if another writer changed them first."""
    request = CommitRequest(
        deletes=[CommitDelete(path=one.path, base=one.etag) for one in deleted],
        files=[
            CommitFile(path=path, chunks=[chunk_id(data).hex()], content_type=kind, base=base)
            for path, (data, kind) in files.items()
        ],
        on_conflict="refuse",
    )
    await calls.commit(request, [as_chunk(data) for data, _ in files.values()])


# Reads through the sync calls, which list the chunks of files


async def list_files(calls: SyncCalls, globs: Iterable[str]) -> list[FileAdded]:
    """Return the files that match some globs."""
    return (await list_changes(calls, globs)).files_added


async def list_changes(calls: SyncCalls, globs: Iterable[str]) -> Changes:
    """Return all current entries that match some globs, as additions."""
    found = Changes()
    async for page in diff_pages(calls.diff, None, list(globs)):
        if page.begins:
            found = Changes()
        found.files_added.extend((*page.changes.files_added, *page.changes.files_modified))
        found.symlinks_added.extend(page.changes.symlinks_added)
        found.directories_added.extend(page.changes.directories_added)
    return found


def bounded_glob(path: str, tail: str = "") -> str:
    """Return the glob for a path, or for an ancestor's contents if that glob is too long."""
    while len(f"{path_to_literal_glob(path)}/**".encode()) > MAX_GLOB:
        path, tail = path.rpartition("/")[0], "/**"
    return path_to_literal_glob(path) + tail


def link_as_empty_file(link: LinkAdded) -> FileAdded:
    """Return a symlink on the node as a file without chunks, which fails authentication."""
    return FileAdded(
        path=link.path,
        hash=link.hash,
        size=0,
        content_type=None,
        chunk_hashes=[],
        etag=link.etag,
        version=link.version,
    )


def chunk_ids_of(version: FileAdded | Loser) -> list[bytes]:
    """Return the chunk IDs of a version, in file order."""
    return parse_ids(packed_ids(version.chunk_ids, version.chunk_hashes))


def packed_ids(packed: bytes, in_hex: Iterable[str]) -> bytes:
    """Return the concatenated IDs of a file that lists its chunks either packed or in hex."""
    require_whole_ids(packed)
    return packed or join_ids(map(parse_hash, in_hex))


def as_chunk(data: bytes) -> Chunk:
    """Wrap bytes in an uncompressed chunk for uploading."""
    return Chunk(chunk_id(data), Codec.RAW, len(data), data)


async def read_chunks(calls: SyncCalls, ids: Iterable[bytes]) -> dict[bytes, bytes]:
    """Return verified chunks by ID, omitting those that no node can provide."""
    found: dict[bytes, bytes] = {}
    wanted = set(ids)
    for is_checked in (False, True):  # the second time, the node replaces damaged ones
        if missing := sorted(wanted - found.keys()):
            async with aclosing(calls.chunks(missing, checked=is_checked)) as chunks:
                async for chunk in chunks:
                    with suppress(CorruptError):
                        if (
                            isinstance(chunk, Chunk)
                            and chunk_id(data := uncompressed_bytes(chunk)) == chunk.id
                        ):
                            found[chunk.id] = data
    return found


async def read_small_files(calls: SyncCalls, files: Iterable[FileAdded]) -> dict[str, bytes]:
    """Return the content of the single-chunk files, by path.

    Raises:
        UnavailableError: The node cannot provide one of the files right now.
    """
    names = {file.path: ids[0] for file in files if len(ids := chunk_ids_of(file)) == 1}
    chunks = await read_chunks(calls, names.values())
    for path, name in names.items():
        if name not in chunks:
            raise UnavailableError(
                f"the node cannot provide {path} at the moment; nothing was changed"
            )
    return {path: chunks[name] for path, name in names.items()}
