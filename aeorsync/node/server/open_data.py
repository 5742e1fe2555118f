"""Opens the data folder with its store and keys, after joining a cluster if configured.

The keys may come from an identity file, which several machines share. That file is created only
for new data. A missing file next to existing data means that a volume is not mounted, or that the
file was not copied to this machine. With new keys, the node would form its own cluster, and every
second login behind a load balancer would fail.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from itertools import chain
from pathlib import Path
from socket import gethostname
from typing import Final

from msgspec.structs import replace

from aeorsync.config.settings import AuthMode, Exit, Settings
from aeorsync.core.auth import tokens
from aeorsync.core.auth.tokens import ROOT, SigningKey
from aeorsync.errors import (
    DeniedError,
    DiskFullError,
    RetryableStartupError,
    StartupError,
    UnauthorizedError,
)
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.cluster.members.absence import FROM_OTHER_CLUSTER
from aeorsync.node.cluster.members.join import (
    Dial,
    JoiningNode,
    RemovedIdError,
    UnconfirmedJoinError,
    dial,
    dialer,
    join,
    lockout_warning,
    redeem_code,
    require_merge_consent,
)
from aeorsync.node.cluster.peers.records import LOST_ADDRESSES
from aeorsync.node.cluster.rotation.completion import complete_rotation
from aeorsync.node.cluster.rotation.follower import fetch_cluster_name, follow_missed_rotations
from aeorsync.node.server.addresses import own_url
from aeorsync.node.server.first_contact import establish_join_trust
from aeorsync.node.server.open_shared import open_shared
from aeorsync.node.storage.access.accounts import Accounts, new_root_key
from aeorsync.node.storage.data_folder import (
    DataFolder,
    GrantedJoin,
    Identity,
    missing_identity_error,
    open_repository,
    read_identity,
    write_identity,
)
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.signing_key import (
    JOINED,
    approve_key,
    bind_key,
    former_cluster_names,
    has_joined_at,
    has_run,
    load_or_create_key,
)
from aeorsync.node.storage.snapshots.snapshots import auto_snapshot, commit
from aeorsync.remote.trust import load_trust
from aeorsync.runtime import blocking, presence
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.progress import Progress
from aeorsync.runtime.shared_location import SharedStoreLocation

PEER_TOKEN_SECONDS: Final = 300


@dataclass(frozen=True, slots=True)
class OpenedData:
    """The opened data folder."""

    repository: Repository
    accounts: Accounts
    key: SigningKey
    new_root_key: str | None  # the root key, if it was created now
    joined: str | None  # URL of the node that admitted this one to a cluster now
    shares_keys: bool  # whether the API keys of that node are valid here


@dataclass(frozen=True, slots=True)
class IdentityKeys:
    """The keys in an identity file."""

    file: Path
    identity: Identity
    new_root_key: str | None  # the root key, if this start made the file; it cannot be shown again

    def bind_signing_key(self, repository: Repository) -> SigningKey:
        """Return the node's signing key; reject data that belongs to another key."""
        key = SigningKey.from_text(self.identity.signing_key)
        try:
            bind_key(repository, key, self.file)
        except StartupError:
            if self.new_root_key is not None:
                # Another machine has just initialized the same data, so its identity file must be
                # copied here.
                self.file.unlink()
                raise missing_identity_error(self.file) from None
            raise
        return key


async def open_data(
    settings: Settings,
    folder: DataFolder,
    gate: StartupGate,
    port: int,
    *,
    is_restart: bool = False,
) -> OpenedData:
    """Open the configured data and load its keys.

    ``is_restart`` is true if the node has just been running in this process.

    Raises:
        StartupError: The data cannot be opened, its keys are missing or do not match, or the
            join failed. Only the id of a node that may have been admitted is left behind.
    """
    if settings.shared is None:
        repository, keys = await _open_folder(settings, folder, gate, port, is_restart=is_restart)
    else:
        repository, keys = await blocking.run(_open_shared, settings, folder, settings.shared)
    try:
        return await blocking.run(_load_keys, settings, folder, repository, keys)
    except BaseException:
        await blocking.run(repository.close)
        raise


def _open_shared(
    settings: Settings, folder: DataFolder, location: SharedStoreLocation
) -> tuple[Repository, IdentityKeys | None]:
    """Open the data that several processes share, and the identity file of this machine."""
    repository = open_shared(settings, folder, location)
    try:
        return repository, load_or_create_identity(settings, repository)
    except BaseException:
        repository.close()
        raise


async def _open_folder(
    settings: Settings, folder: DataFolder, gate: StartupGate, port: int, *, is_restart: bool
) -> tuple[Repository, IdentityKeys | None]:
    """Open the data folder, and join a cluster first if the settings say so."""
    dial = _initial_dialer(settings)
    if folder.is_new:
        keys = await blocking.run(load_or_create_identity, settings, None)
        if settings.join:
            settings, dial = await _prepare_join(settings, settings.join, dial)
        existed = presence.exists(folder.path)
        folder.create()
        try:
            granted = await _join_as_new_node(settings, folder, gate, port, dial)
            repository = await blocking.run(
                open_repository, folder, new_node_id(), settings.keep_versions
            )
        except BaseException:
            if not existed:
                with contextlib.suppress(OSError):  # a folder with a reserved id stays
                    folder.path.rmdir()
            raise
    else:
        gate.report_progress("opening", "The data folder is being opened.", 0.1)
        # The new id is used only if the first start was interrupted before it stored one.
        repository = await blocking.run(
            open_repository, folder, new_node_id(), settings.keep_versions, _report_indexing(gate)
        )
        try:
            keys = await blocking.run(load_or_create_identity, settings, repository)
            if keys is None and folder.has_key:
                await _complete_rotations(folder, repository, is_restart=is_restart)
            granted = None
            address = settings.join
            if address and await is_join_needed(
                folder, repository, address, may_rejoin=settings.merge and not is_restart
            ):
                settings, dial = await _prepare_join(settings, address, dial)
                request_join = partial(
                    request_admission, settings, gate, repository.head.node, port, dial
                )
                identity = None if keys is None else keys.identity
                granted = await join_existing(
                    settings, folder, repository, identity, dial, request_join
                )
        except BaseException:
            await blocking.run(repository.close)
            raise
    if granted is not None:
        await blocking.run(folder.save_granted_join, granted)
    return repository, keys


def _report_indexing(gate: StartupGate) -> Progress:
    """Return a callback that passes a worker thread's progress to the gate."""
    loop = asyncio.get_running_loop()

    def report(_what: str, done: int, total: int) -> None:
        message = f"The node is indexing its chunks, which happens once: {100 * done // total}%."
        fraction = 0.1 + 0.8 * done / total
        loop.call_soon_threadsafe(gate.report_progress, "opening", message, fraction)

    return report


async def _complete_rotations(
    folder: DataFolder, repository: Repository, *, is_restart: bool
) -> None:
    """Change to the cluster's newest signing key, before the node serves or calls anyone."""
    try:
        await blocking.run(complete_rotation, folder, repository)
        if not is_restart:
            await follow_missed_rotations(folder, repository)
    except (OSError, DiskFullError) as error:
        text = (
            f"the signing key could not be replaced: {error}. The node does not start with the "
            "old key. Once the cause is fixed, its next start completes the change"
        )
        raise RetryableStartupError(text, Exit.DATA_UNUSABLE) from error


# Joining a cluster first


async def join_before_first_start(settings: Settings) -> None:
    """Ask for the admission of a new node. Its first start completes the join, without a token."""
    folder, gate = DataFolder(settings.data), StartupGate(SystemClock())
    settings, dial = await _prepare_join(settings, settings.join or "", _initial_dialer(settings))
    folder.create()
    if granted := await _join_as_new_node(settings, folder, gate, settings.port, dial):
        await blocking.run(folder.save_granted_join, granted)


async def _prepare_join(settings: Settings, address: str, dial: Dial) -> tuple[Settings, Dial]:
    """Establish trust in the node to join, and redeem an invitation code for a token."""
    name, secret = settings.name or gethostname(), settings.join_token or ""
    token, known = await redeem_code(address, secret, settings.fingerprint, name)
    settings = replace(settings, join_token=token, fingerprint=known)
    return settings, await establish_join_trust(address, known, dial)


def _initial_dialer(settings: Settings) -> Dial:
    """Return the `Dial` to use before this node knows its cluster's CA."""
    if settings.cluster_ca is None:
        return dial
    trust = load_trust(settings.cluster_ca)
    return dialer(lambda: trust)


async def _join_as_new_node(
    settings: Settings, folder: DataFolder, gate: StartupGate, port: int, dial: Dial
) -> GrantedJoin | None:
    """Request admission for a node without a database. Return None if no join is configured.

    The id stays reserved in the folder for as long as the cluster may count it as a member.
    """
    if not settings.join:
        return None
    earlier_id = await blocking.run(folder.reserved_node_id)
    if earlier_id is not None:
        # If that member was removed, nothing refers to it: the node has never run.
        with contextlib.suppress(RemovedIdError):
            return await request_admission(settings, gate, earlier_id, port, dial)
    node_id = await blocking.run(folder.reserve_node_id)
    try:
        return await request_admission(settings, gate, node_id, port, dial)
    except StartupError as error:
        if not isinstance(error, UnconfirmedJoinError):
            await blocking.run(folder.remove_reserved_node_id)
        raise


async def join_existing(
    settings: Settings,
    folder: DataFolder,
    repository: Repository,
    identity: Identity | None,
    dial: Dial,
    request_join: Callable[[], Awaitable[GrantedJoin | None]],
) -> GrantedJoin | None:
    """Join an existing node to the configured cluster. Check `is_join_needed` first.

    Nothing is stored yet. The caller saves the grant, and the next start completes the join.

    Raises:
        StartupError: The cluster refused or does not respond, or a user must agree first.
    """
    if not settings.join:
        return None
    if not settings.merge and settings.join_token is not None:
        key = _current_signing_key(folder, identity)
        names = [] if key is None else [key.fingerprint, *former_cluster_names(repository, key)]
        own_token = None if key is None else partial(peer_token, key, SystemClock())
        await require_merge_consent(
            repository, names, settings.join, settings.join_token, own_token, dial
        )
    granted = await request_join()
    if settings.merge:
        before = partial(auto_snapshot, repository, reason="join")
        with contextlib.suppress(DeniedError):  # automatic snapshots are switched off
            await blocking.run(lambda: commit(repository, before).result())
        key = _current_signing_key(folder, identity)
        is_replaced = key and granted and granted.signing_key != key.to_text()
        if is_replaced and (warning := await blocking.run(lockout_warning, repository)):
            get_logger(__name__).warning(warning)
    return granted


async def request_admission(
    settings: Settings, gate: StartupGate, node_id: int, port: int, dial: Dial
) -> GrantedJoin | None:
    """Request admission from the configured node. Return None if no join is configured."""
    if settings.join is None or settings.join_token is None:
        return None
    gate.report_progress("joining", f"Asking {settings.join} for admission.", 0.1)
    joining = JoiningNode(node_id, own_url(settings, port), name=settings.name or None)
    result = await join(settings.join, settings.join_token, joining, dial)
    return GrantedJoin(
        settings.join,
        result.responding_node_id,
        result.signing_key.to_text(),
        result.is_foreign,
        left=result.left,
    )


async def is_join_needed(
    folder: DataFolder, repository: Repository, address: str, *, may_rejoin: bool
) -> bool:
    """Whether this node must ask the node at an address for admission.

    ``--join`` often stays in a node's settings, with a token that no longer works. A node that has
    joined at this address before therefore decides by the cluster that is there now:

        the cluster there        decision
        -----------------        --------
        this node's              no join
        unknown (no response)    no join; the node must start while the other one is down
        has a former key of ours no join, which would restore a key that was replaced
        on a lost node           no join and no request, because a thief may have that machine
        another one              join only with ``may_rejoin``, which a user has asked for
    """
    granted = folder.read_granted_join()
    if granted is not None:
        return address not in {granted.address, granted.settled}
    key = folder.read_signing_key() if folder.has_key else None
    if key is None or not has_joined_at(repository, address, key):
        return True
    if address in (LOST_ADDRESSES.read(repository) or ()):
        if may_rejoin:
            get_logger(__name__).warning(
                f"this node stays in its cluster, and did not join {address} again: a key "
                "rotation has shut that address out. To join it anyway, first run aeorsync leave"
            )
        return False

    name = await fetch_cluster_name(address, key)
    if name == key.fingerprint or (name is None and not may_rejoin):
        return False
    if name is None:
        reason = "it does not say which cluster it belongs to, and may be down"
    elif name in former_cluster_names(repository, key):
        reason = "it has a signing key that this node has replaced"
    elif may_rejoin:
        return True
    else:
        reason = (
            "it belongs to another cluster now. To join that one, start once with --merge, and "
            "with a --join-token of that cluster"
        )
    get_logger(__name__).warning(
        f"this node stays in its cluster, and did not join {address} again: {reason}"
    )
    return False


def _current_signing_key(folder: DataFolder, identity: Identity | None) -> SigningKey | None:
    """Return the signing key that this node has used so far; None if it never finished a start."""
    if identity is not None:
        return SigningKey.from_text(identity.signing_key)
    return folder.read_signing_key() if folder.has_key else None


# Keys


def load_or_create_identity(
    settings: Settings, repository: Repository | None
) -> IdentityKeys | None:
    """Return the keys in the configured identity file, or None if none is configured.

    ``repository`` is None if the node has no data yet.
    """
    file = settings.identity_file
    if file is None:
        return None
    identity = read_identity(file)
    if identity is not None:
        return IdentityKeys(file, identity, None)
    if repository is not None and has_run(repository):
        raise missing_identity_error(file)
    text, record = new_root_key(SystemClock().now_ms())
    own = Identity(DataFolder.generate_signing_key().to_text(), record)
    identity = write_identity(file, own)
    return IdentityKeys(file, identity, text if identity == own else None)


def _load_keys(
    settings: Settings, folder: DataFolder, repository: Repository, keys: IdentityKeys | None
) -> OpenedData:
    granted = folder.read_granted_join()
    joined = None if granted is None else granted.address
    shares_keys = keys is None and not (granted and granted.is_foreign)
    if granted is not None:
        cluster_key = SigningKey.from_text(granted.signing_key)
        if not granted.is_foreign and _has_files_from_other_cluster(
            folder, repository, cluster_key
        ):
            FROM_OTHER_CLUSTER.write(repository, value=True)
        approve_key(repository, cluster_key)
        folder.save_signing_key(cluster_key)
    if keys is not None:
        if keys.new_root_key is not None:
            folder.save_unshown_key(keys.new_root_key)
        key = keys.bind_signing_key(repository)
        accounts = Accounts(repository, (keys.identity.root_key,))
    else:
        key = load_or_create_key(folder, repository)
        accounts = Accounts(repository)
        # An AeorDB node does not replicate its API keys, so this node needs a root key of its own.
        has_cluster = bool(JOINED.all(repository))
        if granted is not None:
            has_cluster = not granted.is_foreign
        if settings.auth == AuthMode.SELF and not has_cluster and not accounts.has_keys():
            text, record = new_root_key(SystemClock().now_ms())
            folder.save_unshown_key(text)
            accounts.save(record).result()
    return OpenedData(
        repository, accounts, key, _unshown_root_key(folder, accounts), joined, shares_keys
    )


def _unshown_root_key(folder: DataFolder, accounts: Accounts) -> str | None:
    """Return the root key that this start or a failed one created, if there is one."""
    text = folder.unshown_key()
    with contextlib.suppress(UnauthorizedError):  # the text is not a valid key
        record = None if text is None else accounts.find(text)
        if record is not None and not record.is_revoked:
            return text
    return None


def _has_files_from_other_cluster(
    folder: DataFolder, repository: Repository, cluster: SigningKey
) -> bool:
    """Whether this node was in another cluster, and has or had files there."""
    if not folder.has_key or folder.read_signing_key().fingerprint == cluster.fingerprint:
        return False
    with repository.view() as view:
        return any(True for _ in chain(view.walk(), view.tombstones()))


def peer_token(key: SigningKey, wall: WallClock) -> str:
    """Return a token with which this node identifies itself to other nodes of its cluster."""
    now = wall.now_ms() // 1000
    return tokens.mint(
        key, subject=ROOT, issued=now, expires=now + PEER_TOKEN_SECONDS, scope="sync"
    )
