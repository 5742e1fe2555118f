"""A private folder on real nodes, its trusted devices, and ways for an operator to tamper."""

import random
from pathlib import Path

import msgspec

from aeorsync import AsyncClient
from aeorsync.client.private import vault
from aeorsync.client.private.server import PrivateServer
from aeorsync.core.delete_limit import DeleteLimit
from aeorsync.core.paths import path_to_literal_glob
from aeorsync.core.private import layout
from aeorsync.core.private.keys import FolderKey
from aeorsync.core.private.seals import MAX_INITIAL_WRITER
from aeorsync.core.private.slots import Kdf
from aeorsync.device.folder.ledger.private_key import PrivateKey, compute_state_code
from aeorsync.device.folder.model.events import Outcome, ProblemReason
from aeorsync.device.folder.model.options import Options
from aeorsync.runtime.clock import SystemClock
from aeorsync.wire.blobs import CommitDelete, CommitFile, CommitRequest
from tests.support.folders.synced_folders import SyncedFolder
from tests.support.nodes.processes import NodeProcess
from tests.support.timing.loops import run

OPTIONS = Options(max_delete=DeleteLimit.parse("100%"))
YEAR_MS = 365 * 86_400_000


class SkewedClock(SystemClock):
    """A skewed clock, from which a trusted device numbers its edits."""

    def __init__(self, ms: int) -> None:
        self.ms = ms

    def now_ms(self) -> int:
        return super().now_ms() + self.ms


class PrivateFolderSetup:
    """A private folder without key slots, each of which would cost a second of argon2id."""

    def __init__(self, node: NodeProcess, root: str, base: Path) -> None:
        self.node, self.root, self.base = node, root, base
        self.key = FolderKey(random.Random(root).randbytes(32))
        self.store = vault.store_path(root)
        self.device_count = 0
        kdf = msgspec.json.encode(Kdf(1, self.key.id, bytes(16)))
        self.call(lambda client: client.put(f"{self.store}/{layout.KDF_FILE}", kdf))
        self.call(lambda client: vault.repair_marker(client, root))

    def add_device(
        self, node: NodeProcess | None = None, clock: SystemClock | None = None
    ) -> SyncedFolder:
        """Add a trusted device, and return its synced folder."""
        self.device_count += 1
        writer = MAX_INITIAL_WRITER + self.device_count
        home = SyncedFolder(
            self.base / f"home{self.device_count}", node or self.node, self.root, OPTIONS
        )
        home.private = lambda client: PrivateServer(
            client, self.root, self.key, writer=writer, clock=clock
        )
        return home

    def state_code(self, home: SyncedFolder) -> str:
        """Return the state code that ``sync status`` shows."""
        return compute_state_code(PrivateKey(self.root, self.key.secret, 0), home.ledger)

    def call(self, act):
        """Call an async function with a client that has the node's root key."""

        async def acting():
            async with AsyncClient(self.node.url, self.node.key) as client:
                return await act(client)

        return run(acting(), 60)

    # Tampering. Tests pass plaintext paths, but a real operator sees only encrypted paths.

    def encrypted_path(self, path: str) -> str:
        return f"{self.store}/{self.key.encrypt_path(path)}"

    def chunks(self, path: str) -> list[bytes]:
        """Return the chunk IDs of a file's authenticated header and encrypted pieces."""
        (file,) = self.call(
            lambda client: vault.list_files(
                client, [path_to_literal_glob(self.encrypted_path(path))]
            )
        )
        return vault.chunk_ids_of(file)

    def put(self, path: str, ids: list[bytes], *more: bytes) -> None:
        """Store a file that consists of existing chunks followed by new chunks."""
        chunks = list(map(vault.as_chunk, more))
        names = [name.hex() for name in (*ids, *(chunk.id for chunk in chunks))]
        request = CommitRequest(files=[CommitFile(path=self.encrypted_path(path), chunks=names)])
        self.call(lambda client: client.commit(request, chunks))

    def drop(self, path: str) -> None:
        request = CommitRequest(deletes=[CommitDelete(path=self.encrypted_path(path))])
        self.call(lambda client: client.commit(request))

    def deletion_records(self) -> list[str]:
        glob = f"{path_to_literal_glob(self.store)}/{path_to_literal_glob(layout.DELETIONS_DIR)}/*"
        return [file.path for file in self.call(lambda client: vault.list_files(client, [glob]))]

    def remove_deletion_records(self) -> None:
        request = CommitRequest(
            deletes=[CommitDelete(path=path) for path in self.deletion_records()]
        )
        self.call(lambda client: client.commit(request))


def forged_paths(outcome: Outcome) -> set[str]:
    """Return the paths that a sync pass reported as forged."""
    return {problem.path for problem in outcome.problems if problem.why is ProblemReason.FORGED}
