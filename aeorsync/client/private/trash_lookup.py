"""Translates ``POST /sync/trash`` for a private folder.

The node receives encrypted paths and no hashes. A version is accepted only if its authenticated
header is valid and a deletion record covers it.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress

from msgspec.structs import replace

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.client.private import vault
from aeorsync.client.private.deletion_records import DeletionRecords
from aeorsync.client.private.pieces import PieceSplitter
from aeorsync.core.paths import path_to_literal_glob
from aeorsync.core.private import layout, seals
from aeorsync.core.private.keys import FolderKey
from aeorsync.errors import ForgedError, PathTooLongError
from aeorsync.runtime import blocking
from aeorsync.wire.trash import DeletedPath, DeletedVersion, TrashReply, TrashRequest


class PrivateTrashLookup:
    """Looks up deleted paths in a private folder.

    All paths are absolute and unencrypted, except ``kept_at``, which callers only send back.
    """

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
        """Look up the request's paths like `SyncCalls.deleted_versions`."""
        paths = await blocking.run(self._by_encrypted_path, request.paths)
        reply = await self._calls.deleted_versions(TrashRequest(list(paths), request.versions))
        items = [one for one in reply.items if one.path in paths]
        if items:
            await self._deletion_records.refresh()
        decrypted = await blocking.run(
            lambda: [self._decrypt_item(paths[one.path], one) for one in items]
        )
        forgotten_before = await self._forgotten_before(reply) if paths else 0
        return TrashReply(
            decrypted,
            reply.restorable,
            is_joining=reply.is_joining,
            is_lagging=reply.is_lagging,
            forgotten_before=forgotten_before,
        )

    async def _forgotten_before(self, reply: TrashReply) -> int:
        """Return the time before which the folder may have had deletions that the node lacks."""
        store = path_to_literal_glob(vault.store_path(self._root))
        globs = [f"{store}/{layout.KDF_FILE}", f"{store}/{layout.INHERITED_DIR}/*"]
        files = (await vault.list_changes(self._calls, globs)).files_added
        created_ms = min((file.created or 0 for file in files), default=0)
        if len(files) > 1:  # a key renewal has made this store, which began with an empty trash
            return max(created_ms, reply.forgotten_before)
        return reply.forgotten_before if created_ms < reply.forgotten_before else 0

    def _by_encrypted_path(self, paths: list[str]) -> dict[str, str]:
        found = {}
        for path in paths:
            with suppress(PathTooLongError):  # the node cannot have stored this path
                found[self._encrypt_path(path)] = path
        return found

    def _decrypt_item(self, path: str, item: DeletedPath) -> DeletedPath:
        versions = list(self._authentic_versions(path, item))
        deleted_at = item.deleted_at if versions or not item.versions else None
        return replace(item, path=path, versions=versions, deleted_at=deleted_at)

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
