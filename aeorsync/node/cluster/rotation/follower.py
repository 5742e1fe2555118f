"""Follows rotations that begin in this node's data folder or on other nodes.

    when                                this node
    ----                                ---------
    it starts                           asks its peers for notices, before it serves anything
    a peer rejects its token or has     asks that peer for a notice, or sends it one
    another certificate authority
    ``rotation.json`` appears           restarts within its process, which completes the rotation

Two nodes with different signing keys cannot authenticate each other, so notices travel without a
token, over unverified connections. `core.auth.rotation` explains why that is safe.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import msgspec

from aeorsync.core.auth.rotation import Notice, Rotation, open_notice
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import DECODE_ERRORS, AeorError, StartupError
from aeorsync.node.cluster.members.join import Dial, dialer
from aeorsync.node.cluster.peers.records import PeerConnectionRecord, PeerConnectionStore
from aeorsync.node.cluster.rotation.completion import NOTICES, complete_rotation
from aeorsync.node.cluster.rotation.pins import observe_members
from aeorsync.node.storage.data_folder import DATA_UNUSABLE, DataFolder
from aeorsync.node.storage.records.members import MEMBERS
from aeorsync.node.storage.records.node_metadata import NODES, NodeMetadataStore
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.rotation_files import RotationFiles
from aeorsync.node.storage.store.base import Change
from aeorsync.remote.trust import trust_any_certificate
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import wait_for_event
from aeorsync.runtime.log import get_logger
from aeorsync.wire.rotation import ROTATIONS_PATH, RotationsReply, RotationsRequest

POLL_S: Final = 1.0
"""Pause between two checks for ``rotation.json``."""
REQUEST_TIMEOUT_S: Final = 2.0
"""Time for which a silent peer can delay the start of a node."""
_DIAL_UNVERIFIED: Final = dialer(trust_any_certificate)

_log = get_logger(__name__)


class RotationFollower:
    """The rotations of a node that has its signing key in its data folder."""

    def __init__(
        self,
        folder: DataFolder,
        repository: Repository,
        key: SigningKey,
        dial: Dial = _DIAL_UNVERIFIED,
    ) -> None:
        """Read the node's files. Blocking; afterwards, it belongs to one event loop."""
        self._files = RotationFiles(folder.path)
        self._repository = repository
        self._key = key
        self._dial = dial
        self._known_nodes = self._files.read_known_nodes()
        self._wakeup = asyncio.Event()
        self._have_members_changed = True
        self._has_warned = False

    def unconfirmed_ids(self) -> list[int]:
        """Return the members that may still have the key from before the last rotation."""
        return self._known_nodes.unconfirmed_ids(self._key.fingerprint)

    def unconfirmed_names(self) -> list[str]:
        """Return the names of the `unconfirmed_ids`."""
        return [self._known_nodes.members[node_id].name for node_id in self.unconfirmed_ids()]

    async def run(self, metadata: NodeMetadataStore, restart: Callable[[], None]) -> None:
        """Keep the pins up to date, and call ``restart`` once a rotation is pending."""
        loop = asyncio.get_running_loop()

        def record_member_change(_: list[Change]) -> None:
            self._have_members_changed = True
            with suppress(RuntimeError):  # the event loop is closed
                loop.call_soon_threadsafe(self._wakeup.set)

        self._repository.watch_records(record_member_change, MEMBERS, NODES)
        while not await blocking.run(self._files.pending_path.exists):
            if self._have_members_changed:
                await blocking.run(self._update_pins, metadata)
            await wait_for_event(self._wakeup, POLL_S)
            self._wakeup.clear()
        restart()
        await asyncio.Event().wait()  # until the restart cancels this task

    def _update_pins(self, metadata: NodeMetadataStore) -> None:
        self._have_members_changed = False
        known = observe_members(self._known_nodes, self._repository, metadata, self._key)
        if known == self._known_nodes:
            return
        try:
            self._files.save_known_nodes(known)
        except OSError:
            self._have_members_changed = True  # the disk is full, so try again later
        else:
            self._known_nodes = known

    def find_notice(self, cluster: str | None) -> Notice | None:
        """Return the notice that replaces the key with this fingerprint, or None. Blocking."""
        notices = NOTICES.read(self._repository) or []
        return next((notice for notice in reversed(notices) if notice.replaced == cluster), None)

    async def follow(self, notice: Notice) -> None:
        """Begin the rotation of a notice if it is valid for this node; otherwise ignore it."""
        rotation = await blocking.run(self._open_notice, notice)
        if rotation is None:
            return
        try:
            await blocking.run(self._files.begin, rotation)
        except OSError as error:
            _log.error("the new signing key cannot be stored", why=error.strerror)
        self._wakeup.set()

    def _open_notice(self, notice: Notice) -> Rotation | None:
        """Decrypt a notice, or return None. Warn once if this node is left out. Blocking."""
        node_id, node_key = self._repository.head.node, self._files.load_or_create_node_key()
        senders = self._known_nodes.node_keys()
        rotation = open_notice(notice, self._key, node_id, node_key, senders)
        replaces_own_key = notice.replaced == self._key.fingerprint
        if rotation is None and replaces_own_key and not self._has_warned:
            self._has_warned = True
            _log.warning(
                "a new signing key was announced that this node cannot verify or receive. If you "
                "have rotated the key, bring it here with aeorsync key export and key import"
            )
        return rotation

    async def exchange_notices(self, peer: PeerConnectionRecord) -> None:
        """Bring this node or a peer to the newer of their two signing keys, if a notice allows."""
        reply = await self._request(peer)
        if reply is None or reply.cluster == self._key.fingerprint:
            return
        if reply.notice is not None:
            await self.follow(reply.notice)
            return
        # The peer knows no successor of this node's key, so it may have an older key itself.
        notice = await blocking.run(self.find_notice, reply.cluster)
        if notice is not None:
            await self._request(peer, notice)

    async def find_missed_rotation(self) -> Rotation | None:
        """Ask all peers for a new signing key. Raises `StartupError` if they offer two."""
        peers = await blocking.run(PeerConnectionStore(self._repository).load_all)
        node_keys = self._known_nodes.node_keys()
        peers = [peer for peer in peers if peer.enabled and peer.node_id in node_keys]
        replies = await asyncio.gather(*map(self._request, peers))
        if peers and not any(replies):
            _log.info("no peer answered, so this node starts with the signing key that it has")
        rotations: dict[str, Rotation] = {}  # by new signing key
        for reply in replies:
            if reply is None or reply.notice is None:
                continue
            rotation = await blocking.run(self._open_notice, reply.notice)
            if rotation is not None:
                rotations[rotation.signing_key] = rotation
        if len(rotations) > 1:
            senders = sorted(str(rotation.notice.sender) for rotation in rotations.values())
            raise StartupError(
                f"the nodes {' and '.join(senders)} have each replaced the signing key, and one "
                "of them may be in the wrong hands; nothing was changed. Run aeorsync key export "
                "on a node that you trust, and aeorsync key import here",
                DATA_UNUSABLE,
            )
        return next(iter(rotations.values()), None)

    async def _request(
        self, peer: PeerConnectionRecord, notice: Notice | None = None
    ) -> RotationsReply | None:
        """Return a peer's reply; None if there is none, or the peer takes no part in rotations."""
        if peer.node_id not in self._known_nodes.node_keys():
            return None
        request = RotationsRequest(self._key.fingerprint, notice)
        return await _send_request(peer.address, request, self._dial)


async def fetch_cluster_name(address: str, key: SigningKey) -> str | None:
    """Return the name that a node gives for its cluster, or None. No secret is sent."""
    reply = await _send_request(address, RotationsRequest(key.fingerprint, None), _DIAL_UNVERIFIED)
    return None if reply is None else reply.cluster


async def _send_request(
    address: str, request: RotationsRequest, dial: Dial
) -> RotationsReply | None:
    try:
        async with dial(address, None) as remote:
            response = await remote.connection.call(
                "POST", ROTATIONS_PATH, msgspec.json.encode(request), deadline_s=REQUEST_TIMEOUT_S
            )
        return msgspec.json.decode(response, type=RotationsReply)
    except (AeorError, *DECODE_ERRORS) as error:
        _log.debug("a peer gave no news of the signing key", url=address, why=str(error))
        return None


async def follow_missed_rotations(
    folder: DataFolder, repository: Repository, dial: Dial = _DIAL_UNVERIFIED
) -> None:
    """Complete, in order, the rotations that happened while this node was not running."""
    while True:
        key = await blocking.run(folder.read_signing_key)
        follower = await blocking.run(RotationFollower, folder, repository, key, dial)
        rotation = await follower.find_missed_rotation()
        if rotation is None:
            return
        await blocking.run(RotationFiles(folder.path).begin, rotation)
        await blocking.run(complete_rotation, folder, repository)
