"""Joins this node to a cluster by obtaining the cluster's signing key from a member.

All files and keys of the node replicate to the cluster, and those of the cluster replicate to the
node. This cannot be undone. A node that has its own files, members, users or keys therefore joins
another cluster only with the user's consent (``--merge``). Until then nothing changes on either
side, and only the name of the other cluster is requested.

A member records the node before it responds. If the response is lost, the node must ask again with
the same id, or the cluster would keep waiting for a member that does not exist.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from ssl import SSLContext
from typing import Final
from urllib.parse import urlencode

import msgspec

from aeorsync.core.addresses import parse_address
from aeorsync.core.auth import api_keys
from aeorsync.core.auth.codes import InvitationCode, looks_like_code
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.core.paths import SYSTEM, to_key
from aeorsync.core.plurals import format_count, join_first
from aeorsync.errors import (
    DECODE_ERRORS,
    AeorError,
    BadRequestError,
    ConflictError,
    DeniedError,
    NotFoundError,
    RateLimitedError,
    RemovedError,
    RetryableStartupError,
    StartupError,
    UnauthorizedError,
    UnavailableError,
    UntrustedError,
)
from aeorsync.node.cluster.peers.records import PeerConnectionStore
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import snapshots
from aeorsync.node.storage.tree.views import key_range_inside
from aeorsync.remote.ca_bootstrap import is_signed_by
from aeorsync.remote.connection import Connection, TokenFactory, was_never_sent
from aeorsync.remote.invitations import redeem_invitation
from aeorsync.remote.peer import PROBE_TIMEOUT_S, PeerClient
from aeorsync.remote.trust import TLS_EXIT_CODE, MemberTrust
from aeorsync.runtime import blocking
from aeorsync.wire.blobs import ConfigReply
from aeorsync.wire.invitations import Invitee
from aeorsync.wire.peers import JoinReply, JoinRequest
from aeorsync.wire.protocol import is_supported, too_old_error

EXIT_REFUSED: Final = 7
"""Exit code: the cluster refused."""
EXIT_UNREACHABLE: Final = 8
"""Exit code: the cluster did not respond."""
Dial = Callable[[str, TokenFactory | None], PeerClient]
_redeemed: Final[dict[tuple[str, str], tuple[str, str | None]]] = {}
"""Redeemed codes, by address and code. A code works only once, but startup may be repeated, for
example after a merge prompt."""

EXIT_WOULD_MERGE: Final = 13
"""Exit code: joining would merge two clusters, and the user has not agreed to that."""
_MAX_LISTED_PEERS: Final = 3
_MAX_LISTED_DEVICES: Final = 20
_SYSTEM_KEYS: Final = (to_key(SYSTEM), key_range_inside(to_key(SYSTEM))[1])


@dataclass(frozen=True, slots=True)
class JoiningNode:
    """The node that wants to join."""

    node_id: int
    own_url: str  # base URL at which the cluster can reach this node
    label: str | None = None  # this node's display name
    # The name that a user chose for the node; None if it uses its host name.
    name: str | None = None


@dataclass(frozen=True, slots=True)
class JoinResult:
    """The data that a new member receives from the node that it joins through."""

    signing_key: SigningKey
    responding_node_id: int
    # Whether that is a versionless peer, whose API keys are not valid here.
    is_foreign: bool = False
    left: tuple[int, ...] = ()  # members of a cluster that this one has left


class UnconfirmedJoinError(RetryableStartupError):
    """The cluster may have admitted this node, but did not confirm it."""

    def __init__(self, reason: str, node_id: int) -> None:
        super().__init__(
            f"cannot join: {reason}. The cluster may already count this node as a member. Repeat "
            "the join with the same data folder, or give it up by running this on a member: "
            f"aeorsync cluster remove {node_id}",
            EXIT_UNREACHABLE,
        )


class RemovedIdError(StartupError):
    """The cluster has removed the member with this node's id."""


def dial(address: str, mint: TokenFactory | None) -> PeerClient:
    """Return a `PeerClient` for an address; nothing is connected yet."""
    return PeerClient(Connection(address, mint, is_node=True))


def dialer(trust: Callable[[], SSLContext | MemberTrust]) -> Dial:
    """Return a `dial` that trusts other certificates than the system's.

    ``trust`` is called for ``https`` addresses only.
    """

    def dial(address: str, mint: TokenFactory | None) -> PeerClient:
        decides = trust() if address.startswith("https:") else None
        return PeerClient(Connection(address, mint, trust=decides, is_node=True))

    return dial


async def join(target: str, secret: str, joining: JoiningNode, dial: Dial = dial) -> JoinResult:
    """Join the cluster of the node at ``target``.

    ``secret`` is a root API key, or a root token. Raises StartupError if the cluster refuses this
    node, or does not respond. Unless that is an `UnconfirmedJoinError`, no member was added.
    """
    with as_startup_errors():
        address = parse_address(target)
        token = await obtain_token(address, secret, dial)
        async with dial(address, lambda: token) as remote:
            is_foreign = await identify_supported_node(remote) is None
            reply = await _request_join(remote, joining)
    if reply.responding_node_id == joining.node_id:
        raise StartupError(f"cannot join: {target} is this node itself", EXIT_REFUSED)
    try:
        key = SigningKey.from_text(reply.signing_key)
    except BadRequestError as error:
        text = f"cannot join: {target} sent no signing key; {error.message}"
        raise StartupError(text, EXIT_REFUSED) from error
    return JoinResult(key, reply.responding_node_id, is_foreign, reply.left)


async def redeem_code(
    address: str, secret: str, known: str | None, name: str
) -> tuple[str, str | None]:
    """Redeem an invitation code for join credentials; return a key or token unchanged.

    Returns a root token or key, and the fingerprint of the cluster's certificate authority, which
    may already be ``known``. ``name`` is this machine's name. Raises StartupError if the code is
    wrong or has expired, or if the node does not respond.
    """
    if not looks_like_code(secret):
        return secret, known
    if (address, secret) in _redeemed:
        return _redeemed[address, secret]
    with as_startup_errors():
        try:
            welcome = await redeem_invitation(
                address, InvitationCode.parse(secret), Invitee(name, is_node=True)
            )
        except (BadRequestError, UnauthorizedError) as error:
            raise StartupError(f"cannot join: {error.message}", EXIT_REFUSED) from error
        if address.startswith("https:") and await is_signed_by(address, welcome.authority):
            known = fingerprint(welcome.authority)
    _redeemed[address, secret] = welcome.key, known
    return welcome.key, known


@contextmanager
def as_startup_errors() -> Iterator[None]:
    """Convert errors from requests to the target cluster into startup errors."""
    try:
        yield
    except StartupError:
        raise
    except UntrustedError as error:
        raise StartupError(f"cannot join: {error.message}", TLS_EXIT_CODE) from error
    except UnavailableError as error:
        raise RetryableStartupError(f"cannot join: {error.message}", EXIT_UNREACHABLE) from error
    except RateLimitedError as error:
        raise RetryableStartupError(f"cannot join: {error.message}", EXIT_REFUSED) from error
    except ConflictError as error:
        raise StartupError(f"cannot join: {error.message}", EXIT_REFUSED) from error
    except AeorError as error:
        text = f"cannot join: {error.message}; a root key of that cluster is required"
        raise StartupError(text, EXIT_REFUSED) from error


async def _request_join(remote: PeerClient, joining: JoiningNode) -> JoinReply:
    request = JoinRequest(joining.own_url, joining.label, joining.node_id)
    query = f"?{urlencode({'name': joining.name})}" if joining.name else ""
    try:
        return await remote.join(request, query)
    except UntrustedError:
        raise  # nothing was sent
    except RemovedError as error:
        # The member may also report its own removal. The message names the node.
        if f"node {joining.node_id} " in error.remote_message:
            raise RemovedIdError(f"cannot join: {error.message}", EXIT_REFUSED) from error
        raise
    except AeorError as error:
        is_unanswered = isinstance(error, UnavailableError) and not was_never_sent(error)
        if is_unanswered or error.may_have_been_applied:
            raise UnconfirmedJoinError(error.message, joining.node_id) from error
        raise


async def identify_supported_node(remote: PeerClient) -> int | None:
    """Return a node's id, or None if it is versionless, and so has no clock probes.

    Raises `TooOldError` if the node is too old to sync with.
    """
    try:
        reply = await remote.probe_clock(0)
    except NotFoundError:
        return None
    if not is_supported(reply.protocol, reply.version):
        raise too_old_error(remote.address, reply.version)
    return reply.node_id


async def obtain_token(address: str, secret: str, dial: Dial) -> str:
    """Return a token for the node at ``address``; ``secret`` is a token or an API key.

    Nothing is sent if the secret cannot be either.
    """
    if not (secret.isascii() and secret.isprintable()):
        raise UnauthorizedError(f"the secret for {address} is not an API key")
    if not secret.startswith(api_keys.PREFIX):
        return secret
    async with dial(address, None) as remote:
        return await remote.log_in(secret)


class MergeError(StartupError):
    """Joining would merge two clusters; ``lines`` explain the consequences."""

    def __init__(self, lines: Sequence[str]) -> None:
        self.lines = tuple(lines)
        text = "Nothing was changed. To merge the two clusters, pass --merge once"
        super().__init__(" ".join((*lines, text)), EXIT_WOULD_MERGE)


@dataclass(frozen=True, slots=True)
class ClusterContents:
    """Counts of what a node has that a merge would share."""

    files: int  # files, folders and symlinks
    other_members: int  # other members of its cluster
    users: int
    keys: int
    snapshots: int
    peer_addresses: tuple[str, ...]  # addresses of the nodes it is connected to

    @property
    def is_empty(self) -> bool:
        """Whether the node has only what its first start created."""
        has_any = self.files or self.other_members or self.users or self.snapshots
        return not has_any and self.keys <= 1

    def __str__(self) -> str:
        counts = (
            (self.files, "file or folder", "files and folders"),
            (self.other_members, "other node", "other nodes"),
            (self.users, "user", "users"),
            (self.keys, "key", "keys"),
            (self.snapshots, "snapshot", "snapshots"),
        )
        return ", ".join(format_count(*count) for count in counts if count[0])


def count_cluster_contents(repository: Repository) -> ClusterContents:
    """Count what a node has. Blocking."""
    accounts = Accounts(repository)
    member_ids = Members(repository).current_ids()
    with repository.view() as view:
        files = view.count() - sum(1 for _ in view.live_items(*_SYSTEM_KEYS))
    return ClusterContents(
        files=files,
        other_members=len(set(member_ids) - {repository.head.node}),
        users=len(accounts.users.all()),
        keys=sum(not (key.is_revoked or key.is_grant) for key in accounts.all()),
        snapshots=len(snapshots(repository)),
        peer_addresses=tuple(
            connection.address for connection in PeerConnectionStore(repository).load_all()
        ),
    )


@dataclass(frozen=True, slots=True)
class _ClusterIdentity:
    """The cluster that is to be joined."""

    name: str = ""  # its name; empty if the node does not send it
    names: frozenset[str] = frozenset()  # its present and former names
    is_ours: bool = False  # whether it accepts tokens signed with this node's key


async def require_merge_consent(
    repository: Repository,
    names: Sequence[str],
    target: str,
    secret: str,
    ours: TokenFactory | None,
    dial: Dial,
) -> None:
    """Raise `MergeError` if joining the node at ``target`` would merge two clusters.

    ``names`` are the current name of this node's cluster, then its former names. ``secret`` is a
    root key or token of the other cluster. ``ours`` creates tokens for this node's own cluster,
    and is None if that has no key yet.
    """
    contents = await blocking.run(count_cluster_contents, repository)
    if contents.is_empty:
        return
    with as_startup_errors():
        cluster = await _fetch_cluster_identity(parse_address(target), secret, ours, dial)
    if not (cluster.is_ours or cluster.names & {*names}):
        lines = _describe_merge(contents, next(iter(names), "without a key"), target, cluster.name)
        locked_out = await blocking.run(lockout_warning, repository)
        if locked_out is not None:
            lines[-1:-1] = [locked_out, "To avoid that, let the other node join this one instead."]
        raise MergeError(lines)


def lockout_warning(repository: Repository) -> str | None:
    """Return a warning that names the devices a merge locks out; None without any. Blocking."""
    now = repository.now_ms()
    names = sorted(
        key.label or str(key.key_id)
        for key in Accounts(repository).all()
        if key.is_device and key.is_usable(now)
    )
    if not names:
        return None
    return (
        "Joining replaces this node's certificate authority. Over HTTPS, that locks out these "
        f"devices until they are invited again: {join_first(names, _MAX_LISTED_DEVICES)}."
    )


async def _fetch_cluster_identity(
    address: str, secret: str, ours: TokenFactory | None, dial: Dial
) -> _ClusterIdentity:
    """Request the name of a node's cluster, without changing anything."""
    token = await obtain_token(address, secret, dial)
    async with dial(address, lambda: token) as remote:
        try:
            response = await remote.connection.call(
                "GET", "/blobs/config", deadline_s=PROBE_TIMEOUT_S
            )
            config = msgspec.json.decode(response, type=ConfigReply)
        except (NotFoundError, *DECODE_ERRORS):
            config = ConfigReply("", 0, "")
    if config.cluster:
        names = frozenset({config.cluster, *config.formerly})
        return _ClusterIdentity(config.cluster, names)
    if ours is None:
        return _ClusterIdentity()
    # Nodes of other systems send no name. They are of this node's cluster if they accept a token
    # that was signed with this node's key.
    async with dial(address, ours) as remote:
        try:
            await remote.fetch_node_id()
        except UnauthorizedError, DeniedError:
            return _ClusterIdentity()
    return _ClusterIdentity(is_ours=True)


def _describe_merge(contents: ClusterContents, ours: str, target: str, theirs: str) -> list[str]:
    """Return the lines that explain the consequences of a merge."""
    there = f"cluster {theirs}" if theirs else "another cluster"
    one = f"This node has data of its own, and {target} belongs to another cluster."
    keys = "All keys and users of each cluster become valid in both."
    lines = [
        f"{one} Joining merges the two clusters permanently.",
        f"Here: cluster {ours} with {contents}. There: {there}.",
        (
            "All files of both clusters are copied to all nodes. If a path exists in both, both "
            "versions are kept."
        ),
        keys,
    ]
    if contents.other_members or contents.peer_addresses:
        known = join_first(contents.peer_addresses, _MAX_LISTED_PEERS) or "the other nodes"
        lines.append(f"The current peers ({known}) are cut off until each of them joins, too.")
    lines.append("To join that cluster without the files of this node, start with a new folder.")
    return lines
