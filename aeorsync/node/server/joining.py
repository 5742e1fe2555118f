"""Joins another cluster at run time, with the same steps as a start with ``--join``.

    this node         the other node    result
    ---------         --------------    ------
    is a member       any               the two are connected
    is standalone     any               this node joins, and adopts the other's signing key
    has peers         is standalone     the other node is asked to join this cluster
    has peers         has peers         this node joins without its peers, if a user agreed

To join, the node stores the grant in its data folder and restarts within its process. That start
completes the join (`server.background`). After a crash at any point, the node therefore either
finishes the join by itself, or can repeat it as the same member.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from socket import gethostname
from typing import Final

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from aeorsync.config.settings import Settings
from aeorsync.core.addresses import parse_address
from aeorsync.core.auth import tokens
from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.core.auth.fingerprints import parse_fingerprint
from aeorsync.core.auth.tokens import ROOT
from aeorsync.errors import (
    DECODE_ERRORS,
    AeorError,
    BadRequestError,
    BusyError,
    ConflictError,
    NotFoundError,
    StartupError,
    TooOldError,
    UnavailableError,
    WouldMergeError,
)
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.cluster.connections.registry import reverse_direction, set_remote_direction
from aeorsync.node.cluster.member import NO_PEER_SETTINGS, Member
from aeorsync.node.cluster.members.join import (
    EXIT_REFUSED,
    Dial,
    MergeError,
    UnconfirmedJoinError,
    as_startup_errors,
    dialer,
    identify_supported_node,
    lockout_warning,
    obtain_token,
    redeem_code,
)
from aeorsync.node.cluster.peers.records import (
    PeerConnectionRecord,
    changed_fields,
    parse_peer_settings,
)
from aeorsync.node.server.addresses import own_url
from aeorsync.node.server.first_contact import UnknownAuthorityError, establish_join_trust
from aeorsync.node.server.open_data import (
    OpenedData,
    is_join_needed,
    join_existing,
    request_admission,
)
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.remote.peer import PeerClient
from aeorsync.remote.trust import trust_any_certificate
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.concurrency.task_group import time_limit
from aeorsync.wire.peers import JoiningReply, JoiningRequest, PeerSettings

_JOIN_TOKEN_LIFETIME_S: Final = 60
"""Lifetime of the token with which the other node may join this cluster."""
_RESTART_TIMEOUT_S: Final = 20
_READY_POLL_S: Final = 0.1


class _RemoteMember(msgspec.Struct, frozen=True):
    """A member in another node's response."""

    node_id: int
    is_self: bool = False
    removed_at: int | None = None


class _RemoteMemberList(msgspec.Struct, frozen=True):
    """The member list in another node's response."""

    items: list[_RemoteMember]


@dataclass(slots=True)
class Joiner:
    """Joins clusters for one running node. Belongs to its event loop."""

    settings: Settings
    folder: DataFolder
    data: OpenedData
    member: Member
    gate: StartupGate
    port: int
    dial: Dial
    restart: Callable[[], None]  # makes the node restart within its process
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    _has_joined: bool = False

    async def join(self, request: JoiningRequest, *, is_host: bool = False) -> JoiningReply:
        """Merge this node's cluster with that of another node.

        If this method raises, nothing has changed on this node, with one exception: the connection
        to a node that was asked to join is kept, because that node may have joined.

        With ``is_host``, the other node joins this node's cluster if both are standalone, and a
        standalone node brings its files along without further consent.

        Raises:
            WouldMergeError: A user must agree first.
        """
        if self._lock.locked() or self._has_joined:
            raise BusyError("this node is already joining a cluster")
        changes = parse_peer_settings(request, SystemClock().now_ms())
        replace(PeerConnectionRecord(id=0, address=""), **changes).check()
        async with self._lock:
            try:
                return await self._join(request, is_host=is_host)
            except MergeError as error:
                refusal = WouldMergeError(error.message)
                refusal.details["lines"] = error.lines
                raise refusal from error
            except UnknownAuthorityError as error:
                unknown = UnavailableError(f"{error.message}; nothing was changed")
                unknown.details["fingerprint"] = error.fingerprint
                raise unknown from error
            except UnconfirmedJoinError as error:
                raise UnavailableError(error.message) from error
            except StartupError as error:
                if isinstance(error.__cause__, TooOldError):  # it says that nothing was changed
                    raise TooOldError(error.message) from error
                kind = BadRequestError if error.exit_code == EXIT_REFUSED else UnavailableError
                raise kind(f"{error.message}; nothing was changed") from error

    async def _join(self, request: JoiningRequest, *, is_host: bool) -> JoiningReply:
        address, supplied = parse_address(request.address), request.fingerprint
        name = self.settings.name or gethostname()
        secret, known = await redeem_code(
            address, request.key, supplied and parse_fingerprint(supplied), name
        )
        dial = dialer(trust_any_certificate)
        if request.verify_tls:
            dial = await establish_join_trust(address, known, self.dial)
        with as_startup_errors():
            token = await obtain_token(address, secret, dial)
        async with dial(address, lambda: token) as remote:
            is_alone = await self.member.roster.current_ids() <= {self.member.node_id}
            with as_startup_errors():
                node_id = await identify_supported_node(remote)
                may_invite = (is_host or not is_alone) and await _is_standalone(remote)
            if may_invite and node_id is not None:
                return await self._invite_standalone_node(
                    remote, node_id, request, is_host=is_host
                )
            merge = request.merge or (is_host and is_alone)
            join_settings = replace(self.settings, join=address, join_token=token, merge=merge)
            return await self._join_remote_cluster(join_settings, dial, remote, request)

    async def _join_remote_cluster(
        self, join_settings: Settings, dial: Dial, remote: PeerClient, request: JoiningRequest
    ) -> JoiningReply:
        """Join the cluster of the other node."""
        if join_settings.identity_file is not None:
            raise ConflictError(
                f"this node loads its keys from {join_settings.identity_file}: put the "
                "signing key of the other cluster there, and start the node with --join; "
                "nothing was changed"
            )
        address, terms, key = (
            remote.connection.address,
            _requested_peer_settings(request),
            self.data.key,
        )
        ask = partial(
            request_admission, join_settings, self.gate, self.member.node_id, self.port, dial
        )
        folder, repository = self.folder, self.data.repository
        granted = None
        if await is_join_needed(folder, repository, address, may_rejoin=True):
            granted = await join_existing(join_settings, folder, repository, None, dial, ask)
        if isinstance(terms.direction, str):
            # The other node cannot read anything from this node until this node has its key.
            await set_remote_direction(remote, self.member.node_id, terms.direction)
        if granted is None or granted.signing_key == key.to_text():
            known = None if granted is None else granted.node_id
            peer = await self.member.admit_and_connect(address, terms, known)
            return JoiningReply(address, peer.node_id, key.fingerprint, is_restarting=False)
        if granted.is_foreign and terms.start_time:
            raise BadRequestError(
                "an AeorDB node does not support start_time; nothing was changed on this node"
            )
        granted = replace(granted, settled=self.settings.join, terms=terms)
        warning = await blocking.run(lockout_warning, repository) or UNSET
        await blocking.run(folder.save_granted_join, granted)
        self._has_joined = True
        # A readiness check after the response must not reach the instance that is stopping.
        self.gate.close()
        self.restart()
        name = tokens.SigningKey.from_text(granted.signing_key).fingerprint
        return JoiningReply(address, granted.node_id, name, is_restarting=True, warning=warning)

    async def _invite_standalone_node(
        self, remote: PeerClient, node_id: int, request: JoiningRequest, *, is_host: bool
    ) -> JoiningReply:
        """Ask the other node, which is standalone, to join this cluster.

        Raises:
            WouldMergeError: The node has its own files, and no user agreed to merge them.
        """
        now = SystemClock().now_ms() // 1000
        address, terms = remote.connection.address, _requested_peer_settings(request)
        own_address = own_url(replace(self.settings, join=address), self.port)
        join_request = JoiningRequest(
            address=own_address,
            key=tokens.mint(self.data.key, ROOT, issued=now, expires=now + _JOIN_TOKEN_LIFETIME_S),
            merge=request.merge or is_host,
            verify_tls=request.verify_tls,
            fingerprint=get_cluster_ca(self.data.key).fingerprint if self.settings.tls else None,
            start_time=terms.start_time,
            direction=terms.direction and reverse_direction(terms.direction),
        )
        terms = replace(terms, start_time=UNSET)
        async with self._provisional_peer_connection(address, terms, node_id):
            response = await remote.connection.call(
                "POST", "/sync/joining", msgspec.json.encode(join_request)
            )
        # Use the address that works from here, whatever the node has advertised since.
        await self.member.add_peer(address, terms, node_id)
        await _wait_until_ready(remote)
        reply = JoiningReply(address, node_id, self.data.key.fingerprint, is_restarting=False)
        with suppress(*DECODE_ERRORS):
            warning = msgspec.json.decode(response, type=JoiningReply).warning
            reply = replace(reply, warning=warning)
        return reply

    @asynccontextmanager
    async def _provisional_peer_connection(
        self, address: str, terms: PeerSettings, node_id: int
    ) -> AsyncIterator[None]:
        """Store a peer connection's settings before the join, and roll back on a refusal.

        Joining creates a connection without filters, which would remain after a lost response or a
        crash.
        """
        if terms == NO_PEER_SETTINGS:
            yield
            return
        connections = self.member.connections
        before = {record.id: record for record in connections.records()}
        await self.member.add_peer(address, terms, node_id)
        stored = connections.require(node_id).record
        try:
            yield
        except AeorError as error:
            # A busy node may be processing this same request, if it was sent twice.
            has_response = bool(error.remote_message) and not isinstance(error, BusyError)
            is_refused = has_response or isinstance(error, NotFoundError)
            if is_refused and node_id not in await self.member.roster.current_ids():
                if stored.id in before:
                    old = changed_fields(stored, msgspec.structs.asdict(before[stored.id]))
                    await connections.change(node_id, old, None)
                else:
                    await connections.remove_by_node_id(node_id)
            raise


def _requested_peer_settings(request: JoiningRequest) -> PeerSettings:
    """Return the peer connection settings in a request."""
    return PeerSettings(
        **{name: getattr(request, name) for name in PeerSettings.__struct_fields__}
    )


async def _wait_until_ready(remote: PeerClient) -> None:
    """Wait for a restarting node, with a timeout: it is already a member."""
    async with time_limit(_RESTART_TIMEOUT_S):
        while True:
            with suppress(AeorError):
                await remote.connection.call("GET", "/system/ready")
                return
            await asyncio.sleep(_READY_POLL_S)


async def _is_standalone(remote: PeerClient) -> bool:
    """Return whether a node is standalone; False for an AeorDB node, which cannot join."""
    try:
        response = await remote.connection.call("GET", "/sync/members")
        members = msgspec.json.decode(response, type=_RemoteMemberList)
    except (NotFoundError, *DECODE_ERRORS):
        return False
    return all(one.is_self or one.removed_at is not None for one in members.items)
