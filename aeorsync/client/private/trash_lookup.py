"""Translates ``POST /sync/trash`` for a private folder.

The node receives encrypted paths and no hashes. A version is accepted only if its authenticated
header is valid and a deletion record covers it. A node therefore cannot report a file as deleted
unless a key holder deleted it.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress

from msgspec.structs import replace

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.private.deletion_records import DeletionRecords
from aeorsync.client.private.pieces import PieceSplitter
from aeorsync.core.private import seals
from aeorsync.core.private.keys import FolderKey
from aeorsync.errors import ForgedError, PathTooLongError
from aeorsync.runtime import blocking
from aeorsync.wire.trash import DeletedPath, DeletedVersion, TrashReply, TrashRequest


class PrivateTrashLookup:
    """Looks up deleted paths in a private folder. All paths are absolute and unencrypted."""

    def __init__(
        self,
        calls: SyncCalls,
        root: str,
        key: FolderKey,
        deletion_records: DeletionRecords,
        encrypt_path: Callable[[str], str],
    ) -> None:
        self._calls = calls
        self._root = root
        self._key = key
        self._deletion_records = deletion_records
        self._encrypt_path = encrypt_path

    async def look_up(self, request: TrashRequest) -> TrashReply:
        """Return the response of `SyncCalls.deleted_versions`, as for an unencrypted folder."""
        paths = await blocking.run(self._by_encrypted_path, request.paths)
        wanted = await blocking.run(self._by_encrypted_path, list(request.versions))
        versions = {
            encrypted_path: request.versions[path] for encrypted_path, path in wanted.items()
        }
        reply = await self._calls.deleted_versions(TrashRequest(list(paths), versions))
        # Files deleted before the store was moved cannot be restored through this folder.
        items = [one for one in reply.items if one.path in paths and one.kept_at == one.path]
        if items:
            await self._deletion_records.refresh()
        decrypted = await blocking.run(
            lambda: [self._decrypt_item(paths[one.path], one) for one in items]
        )
        restorable = [wanted[one] for one in reply.restorable if one in wanted]
        return TrashReply(decrypted, restorable, is_joining=reply.is_joining)

    def _by_encrypted_path(self, paths: list[str]) -> dict[str, str]:
        found = {}
        for path in paths:
            with suppress(PathTooLongError):  # the node cannot have stored this path
                found[self._encrypt_path(path)] = path
        return found

    def _decrypt_item(self, path: str, item: DeletedPath) -> DeletedPath:
        return replace(
            item, path=path, kept_at=path, versions=list(self._authentic_versions(path, item))
        )

    def _authentic_versions(self, path: str, item: DeletedPath) -> Iterator[DeletedVersion]:
        deleted, inner = self._deletion_records.deleted_history(path), path[len(self._root) + 1 :]
        for one in item.versions:
            try:
                piece = b"".join(PieceSplitter().feed(one.seal)[:1])
                seal = seals.decrypt_seal(self._key, piece, inner, None)
            except ForgedError:
                continue
            if seal.history and seals.covers(deleted, seal.history):
                yield DeletedVersion(one.version, seal.content.hex(), seal.target)
