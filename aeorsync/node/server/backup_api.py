"""Serves a backup to a client in the same process, through the API of a node.

Nothing listens, no background work runs, and no peer is contacted.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from typing import NoReturn

from aeorsync.errors import CorruptError
from aeorsync.node.adapters.aeordb.peers import AeordbPeers
from aeorsync.node.adapters.aeordb.state_store import AeordbStateStore
from aeorsync.node.api.app import App
from aeorsync.node.api.state.files import FileServices
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.cluster.member import Member
from aeorsync.node.server.endpoints import endpoints
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.backup.inspection import OpenedBackup
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.signing_key import seal_secret
from aeorsync.remote.backup_transport import NO_CONTENT, BackupTransport
from aeorsync.remote.connection import Connection
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.concurrency.bus import Bus


@asynccontextmanager
async def serve_backup(backup: OpenedBackup, url: str) -> AsyncIterator[Connection]:
    """Return a connection whose requests read the backup as root."""
    repository, wall = backup.repository, SystemClock()
    key = DataFolder.generate_signing_key()  # a throwaway key, since authentication is disabled
    accounts = Accounts(repository)
    with closing(AeordbStateStore()) as peer_states:
        member = Member(
            repository,
            _refuse_peers,
            wall,
            sync_interval_s=1,  # any value will do, since the member never runs
            versionless=AeordbPeers(repository, peer_states, seal_secret(key), wall),
            dial=_refuse_peers,
        )
        node = Node(
            repository=repository,
            tree=repository,
            member=member,
            accounts=accounts,
            files=FileServices(repository, accounts, key, wall, backup.scratch),
            signing_key=key,
            seal_secret=seal_secret(key),
            bus=Bus(),
            wall=wall,
            is_auth_disabled=True,
            jwt_expiry=1,
            started_ms=wall.now_ms(),
        )
        gate = StartupGate(wall)
        gate.open(node)
        with closing(node.files.chunk_access.index):
            app = App(gate, endpoints(has_console=False))
            yield Connection(url, transport=BackupTransport(app))


def _refuse_peers(*_arguments: object, **_options: object) -> NoReturn:
    """Take the place of connecting to a peer, which the API tries for content that it lacks."""
    raise CorruptError(NO_CONTENT)
