"""The entries of the attention list about this node itself.

id                      listed while
packs-lost              the node lacks packs that it was started without
database-damaged        a check since the node started met a damaged record
files-damaged           a file, or else a snapshot or an old version, needs a damaged chunk
ordinary-files-damaged  the disk has damaged blocks that an ordinary file shared with the node
quorum-lost             writes are rejected for lack of other nodes
disk-full               the data folder's disk is over 90% full, or read-only
backup-…                see `api.state.backups`
certificate-expiring    the renewal fails, and under 14 days are left
notify-…                notifications do not reach the owner
shut-out                the cluster rejects this node, which therefore accepts no changes
disk-failing            writes are refused, because the disk did not store earlier ones
long-absence            the node does not sync, because it may have missed deletions
versions-fill-disk      uploads are refused to keep the last good versions of files
bucket-shared           another copy of the database uses the bucket, so nothing is removed there
policy-unreadable       a folder's policy cannot be read, so the node may not be following it
port-mapping            port mapping is on, but the router forwards no port
peer-discovery          the lookup of ``--peers-srv`` fails
search-stopped          the indexer does not run

They are for administrators, and are sent to the other nodes. Every report of an administrator's
device asks for them, so each check must be cheap and write nothing.

An entry's text says if its command must run on the server. A command with ``-D`` is quoted for the
server's shell, and any other has POSIX quoting.
"""

import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from aeorsync.core.plurals import format_count
from aeorsync.core.times import DAY_MS
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.api.state.damaged_files import DamagedFiles
from aeorsync.node.api.state.data_disk import describe_full_disk, disk_used_fraction
from aeorsync.node.api.state.node import Node
from aeorsync.node.cluster.members.absence import describe_pending
from aeorsync.node.storage.maintenance.eviction import describe_blocked_uploads
from aeorsync.node.storage.maintenance.scrub import (
    find_files_with_chunks,
    find_history_with_chunks,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.runtime import blocking
from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.attention import AttentionItem

NOTIFICATION_KIND: Final = "notification"
_CERTIFICATE_WARNING_MS: Final = 14 * DAY_MS
_MAX_NAMED_FILES: Final = 5
_MAX_DELETED_FILES: Final = 10
_MIN_WALK_INTERVAL: Final = 20
"""After a commit, the tree is walked again once this multiple of the last walk's time is over."""


async def list_own_entries(node: Node) -> list[AttentionItem]:
    """Return the entries in the table."""
    damage, ordinary, disk, backup = await blocking.run(_check_storage, node)
    quorum = await _lost_quorum(node)
    notification = node.feature_state(NotificationHealth).find_entry()
    damage = _lost_packs(node) or damage
    entries = damage, ordinary, quorum, disk, backup, _expiring_certificate(node), notification
    return [*filter(None, entries), *await _outages(node)]


def _check_storage(node: Node) -> tuple[AttentionItem | None, ...]:
    """Return the entries about damage, the disk and the backup. Blocking."""
    damage = None if node.repository.placement.has_lost_packs else _damaged_data(node)
    backup = node.backups.find_trouble() if node.backups else None
    return damage, _damaged_ordinary_files(node), _full_disk(node), backup


def _lost_packs(node: Node) -> AttentionItem | None:
    if not node.repository.placement.has_lost_packs:
        return None
    text = f"The node is not ready: {node.member.rebalancer.moves.recovery_advice}."
    return AttentionItem(id="packs-lost", kind="damage", text=text)


def _damaged_data(node: Node) -> AttentionItem | None:
    damage = node.feature_state(DamagedFiles)
    files = damage.find(node.repository, node.wall.monotonic())
    if damage.is_database_damaged:
        text = (
            "The node's database is damaged, so some files may be unreadable. Check its disk. "
            "Then stop the node, and run this command on the server:"
        )
        command = command_line("verify", "-D", node.folder or "DATA")
        return AttentionItem(id="database-damaged", kind="damage", text=text, command=command)
    history = node.feature_state(DamagedHistory)
    if not files:
        return _damaged_history(history.list_unreported(node))
    history.reported = set[bytes]().union(history.reported, *files.values())
    names = _name_files([*files])
    text = (
        f"The node has damaged data in {names}. Check its disk, and start any node that is off, "
        "since it may have a good copy. So may the backup's disk, or a device that syncs the "
        "file: connect them. Otherwise upload the file again, or delete it on all nodes."
    )
    return AttentionItem(id="files-damaged", kind="damage", text=text)


def _damaged_history(paths: list[str]) -> AttentionItem | None:
    if not paths:
        return None
    text = (
        f"The node has damaged data in {_name_files(paths)}. Current files are not affected. "
        "Check its disk, and connect any node or backup disk that may have a good copy, or upload "
        "that content under any name. Otherwise it cannot be restored. This entry ends when the "
        "data is repaired or no longer kept, or after 30 days."
    )
    return AttentionItem(id="files-damaged", kind="damage", text=text)


def _name_files(paths: list[str]) -> str:
    names = ", ".join(paths[:_MAX_NAMED_FILES])
    return f"{names} and others" if len(paths) > _MAX_NAMED_FILES else names


class _ChunkSearch:
    """Finds the files with damaged chunks by a walk of the tree. Blocking and thread-safe.

    It remembers the last walk. A node without such damage never walks.
    """

    def __init__(self, find: Callable[[Repository, frozenset[bytes]], list[str]]) -> None:
        self._find = find
        self._lock = threading.Lock()
        self._chunks: frozenset[bytes] = frozenset()
        self._seq = 0
        self._next_walk_s = 0.0
        self._paths: list[str] = []

    def list_paths(self, node: Node, chunks: frozenset[bytes]) -> list[str]:
        """Return the files with these chunks. During another walk, return the previous result."""
        if self._lock.acquire(blocking=False):
            try:
                self._walk_if_due(node, chunks)
            except CorruptError, UnavailableError, OSError:
                pass  # keep what is known
            finally:
                self._lock.release()
        return self._paths

    def _walk_if_due(self, node: Node, chunks: frozenset[bytes]) -> None:
        seq, began_s = node.repository.head.seq, node.wall.monotonic()
        if chunks == self._chunks and (seq == self._seq or began_s < self._next_walk_s):
            return
        self._paths = sorted(self._find(node.repository, chunks))
        self._chunks, self._seq = chunks, seq
        walk_s = node.wall.monotonic() - began_s
        self._next_walk_s = began_s + max(_MIN_WALK_INTERVAL * walk_s, 1)


class DamagedOrdinaryFiles(_ChunkSearch):
    """Finds the ordinary files that shared a damaged block with the node."""

    def __init__(self) -> None:
        super().__init__(find_files_with_chunks)


class DamagedHistory(_ChunkSearch):
    """Finds the snapshots and old versions that need a lost chunk.

    Attributes:
        reported: Chunks that were reported for a current file. Replacing or deleting that file
            ends the entry, although it becomes an old version.
    """

    def __init__(self) -> None:
        super().__init__(find_history_with_chunks)
        self.reported: set[bytes] = set()

    def list_unreported(self, node: Node) -> list[str]:
        """Describe the past files that need a lost chunk, other than a `reported` one."""
        try:
            lost = frozenset(node.repository.lost_chunks.list_to_fetch(sys.maxsize))
        except CorruptError, UnavailableError, OSError:
            return self._paths  # keep what is known
        self.reported = self.reported & lost
        chunks = lost - self.reported
        return self.list_paths(node, chunks) if chunks else []


def _damaged_ordinary_files(node: Node) -> AttentionItem | None:
    store = node.repository.store
    chunks = store.clones.damage.list_reported() if isinstance(store, EmbeddedStore) else None
    paths = node.feature_state(DamagedOrdinaryFiles).list_paths(node, chunks) if chunks else []
    if not paths:
        return None
    names = _name_files(paths)
    text = (
        f"The disk has damaged the ordinary file of {names} in the server's synced folder. Check "
        "the disk. Do not edit such a file, but replace it. If the node has a good copy, run this "
        "command on the server, in the file's directory:"
    )
    command = command_line("get", paths[0], "--force")
    return AttentionItem(id="ordinary-files-damaged", kind="damage", text=text, command=command)


async def _lost_quorum(node: Node) -> AttentionItem | None:
    if not await node.member.guarantees.is_quorum_lost():
        return None
    text = (
        "Writes that must reach other nodes are rejected, because too few nodes can confirm them. "
        "Stored files are unchanged. Start the missing nodes, or lower the consistency level. To "
        "see the nodes:"
    )
    command = command_line("cluster", "status")
    return AttentionItem(id="quorum-lost", kind="node", text=text, command=command)


def _full_disk(node: Node) -> AttentionItem | None:
    state = describe_full_disk(disk_used_fraction(node.folder))
    if state is None:
        return None
    text = (
        f"The node's disk is {state}. Check the disk, and remove unrelated files from it, or move "
        "the node to a larger one. Never delete anything inside its data folder."
    )
    return AttentionItem(id="disk-full", kind="disk", text=text)


def _expiring_certificate(node: Node) -> AttentionItem | None:
    if node.public_address is None:
        return None
    status = node.public_address.status
    if status.expires_at is None or status.reason is None:
        return None
    left_ms = status.expires_at - node.wall.now_ms()
    if left_ms > _CERTIFICATE_WARNING_MS:
        return None
    days = format_count(left_ms // DAY_MS + 1, "day")
    expiry = f"expires within {days}" if left_ms > 0 else "has expired"
    sentences = (
        f"The certificate for {status.name} {expiry}, and could not be renewed.",
        status.reason,
        status.advice,
    )
    text = " ".join(filter(None, sentences))
    return AttentionItem(id="certificate-expiring", kind="certificate", text=text)


@dataclass(slots=True)
class NotificationHealth:
    """The state of this node's `api.attention.notifier`. Used on the event loop."""

    failure: str | None = None  # why the last message was not sent
    is_url_unreadable: bool = False

    def find_entry(self) -> AttentionItem | None:
        """Return the entry in the attention list, if there is one."""
        if self.is_url_unreadable:
            return AttentionItem(
                id="notify-unreadable",
                kind=NOTIFICATION_KIND,
                text="No notifications are sent, because their URL is damaged or was stored with "
                "another signing key. With a root key, turn them off or set the URL again:",
                command=command_line("notify", "-"),
            )
        if self.failure is None:
            return None
        return AttentionItem(
            id="notify-failed",
            kind=NOTIFICATION_KIND,
            text=f"A notification could not be sent: {self.failure}. The node keeps trying. Check "
            "the service and the node's network. Then test it with a root key:",
            command=command_line("notify", "--test"),
        )


async def _outages(node: Node) -> list[AttentionItem]:
    """Return the entries about work that this node has stopped."""
    absence = node.member.absence.pending_check()
    decision = None if absence is None else describe_pending(absence, _MAX_DELETED_FILES)
    blocked = await blocking.run(describe_blocked_uploads, node.repository, node.wall.now_ms())
    causes = (
        ("shut-out", "node", node.member.rejection.reason),
        ("disk-failing", "disk", _describe_failing_disk(node)),
        ("long-absence", "node", decision),
        ("versions-fill-disk", "disk", blocked),
        ("bucket-shared", "disk", node.repository.store.copy_warning),
        ("policy-unreadable", "policy", _describe_unreadable_policies(node)),
        ("port-mapping", "network", _describe_port_mapping(node)),
        ("peer-discovery", "network", _describe_peer_discovery(node)),
        ("search-stopped", "search", _describe_search(node)),
    )
    return [
        AttentionItem(id=entry_id, kind=kind, text=text[0].upper() + text[1:])
        for entry_id, kind, text in causes
        if text
    ]


def _describe_failing_disk(node: Node) -> str | None:
    if not node.repository.store.is_rejecting_writes:
        return None
    return (
        "The node's disk failed to store data, so the node refuses changes. Check the disk, and "
        "then restart the node."
    )


def _describe_unreadable_policies(node: Node) -> str | None:
    count = len(node.repository.policies.unreadable)
    if not count:
        return None
    return (
        f"The node cannot read the policy of {format_count(count, 'folder')}, and may not be "
        "following it. Check its disk. Then set the policy again on another node, or remove it "
        "and set it again."
    )


def _describe_port_mapping(node: Node) -> str | None:
    if node.port_mapper is None:
        return None
    status = node.port_mapper.status
    if not status.enabled or status.reason is None:
        return None
    sentences = (
        "Port mapping is on, but devices that are away may not reach the node.",
        status.reason,
        status.advice,
    )
    return " ".join(filter(None, sentences))


def _describe_peer_discovery(node: Node) -> str | None:
    state = None if node.srv_peers is None else node.srv_peers.state
    if state is None or state.error is None:
        return None
    return (
        f"The node finds no new peers, because the lookup of {state.name} fails: {state.error}. "
        "Check that DNS record, or start the node without --peers-srv."
    )


def _describe_search(node: Node) -> str | None:
    if node.search is None or node.search.problem is None:
        return None
    return f"Search is unavailable: {node.search.problem}. The node's log may say more."
