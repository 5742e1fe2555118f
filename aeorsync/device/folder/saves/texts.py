"""Provides the texts of replaced versions, with which a save is compared.

They come from the server's history, so the ledger holds no text. The history drops versions that
their own author has replaced, and a server may keep none. The ledger therefore has the checksums
of a version's lines, which is enough to find them again in the save and in the download.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from aeorsync.core.hashing import content_hash
from aeorsync.core.text_origin import MAX_TEXT_SIZE, Text, parse_text, rebuild_text
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.journal import PastVersion
from aeorsync.device.folder.model.local import Fingerprint
from aeorsync.device.folder.model.remote import RemoteScope, Server
from aeorsync.errors import AeorError, UnavailableError
from aeorsync.system import files

_MAX_CHECKSUMMED_LINES: Final = 5000


def read_text(root: SafeRoot, path: str, file: Fingerprint) -> Text | None:
    """Return the text of a local file, or None if it is binary, large or unreadable. Blocking."""
    if file.is_online or file.size > MAX_TEXT_SIZE:
        return None
    with (
        suppress(AeorError, OSError),
        root.open_parent(path) as (folder, name),
        folder.open(name) as handle,
    ):
        return parse_text(files.read_at(handle, MAX_TEXT_SIZE, 0))
    return None


def read_checksums(root: SafeRoot, path: str, file: Fingerprint) -> bytes:
    """Return `PastVersion.checksums` for a file that is about to be replaced. Blocking."""
    text = read_text(root, path, file)
    return b"" if text is None or len(text.lines) > _MAX_CHECKSUMMED_LINES else text.checksums


async def fetch_version(server: Server, scope: RemoteScope, version: PastVersion) -> bytes | None:
    """Return the content of a version, or None if it is large or no longer kept.

    Raises:
        UnavailableError: The server cannot provide it now.
    """
    if not version.size:
        return b""
    if version.size > MAX_TEXT_SIZE or not version.id:
        return None
    try:
        data = await server.read(scope.absolute(version.path), version=version.id)
    except UnavailableError:
        raise
    except AeorError:
        return None
    return data if content_hash(data) == version.content else None


def assemble_texts(
    contents: Mapping[PastVersion, bytes | None], save: Text
) -> dict[PastVersion, Text]:
    """Return the texts among fetched versions, in order, and rebuild those that were not kept."""
    kept = {
        version: text
        for version, data in contents.items()
        if data is not None and (text := parse_text(data))
    }
    return {
        version: kept.get(version) or rebuild_text(version.checksums, [*kept.values(), save])
        for version in contents
        if version in kept or version.checksums
    }
