"""Starts, runs and stops a node. Only this module creates and wires up its components.

    start                listen -> open the data folder (first follow a new signing key, or join
                         a cluster if configured)
                         -> start the peer connections -> ready
    SIGTERM or SIGINT    refuse new requests -> close event streams and peer connections
                         -> wait for running requests -> close the store
    SIGHUP               reload settings and certificates (`server.reload`)

`Signal` lists what replaces these signals on Windows.

The node listens before it opens the data folder. It therefore detects a port conflict before it
writes anything, and ``/system/health`` responds from the start.
"""

import asyncio
import contextlib
import itertools
import os
import socket
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pyfastcdc  # noqa: F401  # a first write must not wait for it, nor for a free descriptor
from msgspec.structs import replace

from aeorsync import __version__
from aeorsync.config.settings import AuthMode, Exit, Settings
from aeorsync.config.xdg import app_directory
from aeorsync.core.auth.rotation import public_node_key, sign_node_key
from aeorsync.errors import AeorError, CorruptError, StartupError
from aeorsync.node.adapters.aeordb.peers import AeordbPeers
from aeorsync.node.adapters.aeordb.state_store import FILE_NAME, AeordbStateStore
from aeorsync.node.adapters.dnsplane.port import ClusterPort, apply_setting_overrides
from aeorsync.node.api.console.sign_in_links import startup_console_url
from aeorsync.node.api.snapshots.import_export import remove_unfinished_imports
from aeorsync.node.api.state.backups import BackupMonitor
from aeorsync.node.api.state.counters import Counters
from aeorsync.node.api.state.files import FileServices
from aeorsync.node.api.state.leader import LeaderTracker
from aeorsync.node.api.state.node import Node, PublicLinkSettings
from aeorsync.node.api.state.own_addresses import OwnAddresses
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.cluster.acknowledgements.guarantees import ConsistencySettings
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.members.join import dialer
from aeorsync.node.cluster.peers.records import PeerConnectionDefaults
from aeorsync.node.cluster.peers.sync_stats import SyncStats
from aeorsync.node.cluster.rotation.follower import RotationFollower
from aeorsync.node.cluster.rotation.pins import record_node_key_change
from aeorsync.node.server.addresses import (
    advertised_url,
    known_external_url,
    lan_host,
    own_metadata,
    own_url,
)
from aeorsync.node.server.background import (
    BackgroundServices,
    create_srv_discovery,
    open_search,
    open_thumbnails,
)
from aeorsync.node.server.joining import Joiner
from aeorsync.node.server.open_data import OpenedData, open_data, peer_token
from aeorsync.node.server.port_mapper import PortMapper
from aeorsync.node.server.public_address import PublicAddress
from aeorsync.node.server.reload import Reloader, SettingsReader
from aeorsync.node.server.tls import NodeTls
from aeorsync.node.server.web_server import WebServer, listen, listen_on_cluster_port, make_server
from aeorsync.node.storage.backup.activation import SERVICE_URL
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.records.roles import RoleSettings
from aeorsync.node.storage.records.sync_history import SyncHistory
from aeorsync.node.storage.rotation_files import RotationFiles
from aeorsync.node.storage.signing_key import (
    JOINED,
    former_app_secret,
    former_cluster_names,
    seal_secret,
)
from aeorsync.remote.forwarding import Forwarder
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.runtime.concurrency.supervisor import Supervisor
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.resources import (
    limit_malloc_arenas,
    reduce_gc_frequency,
    release_memory,
    retain_freed_memory,
)
from aeorsync.system import processes
from aeorsync.system.interface.processes import Signal

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class ReadyInfo:
    """The details that a node announces when it becomes ready."""

    version: str
    url: str
    host: str
    data: Path
    node_id: int
    root_key: str | None  # the root key, if no start has shown it yet; it cannot be shown again
    joined: str | None  # URL of the node that admitted it to a cluster during this start
    shares_keys: bool  # whether the API keys of that node are valid here
    is_open: bool  # whether auth is disabled
    # The URL of the web console; with ``root_key``, a one-time sign-in link. None if the console
    # is disabled.
    console: str | None = None
    # The fingerprint of the cluster's CA, if that signed this node's certificate.
    fingerprint: str | None = None
    has_joined: bool = False  # whether it has joined a cluster, now or earlier


def run(
    settings: Settings, announce: Callable[[ReadyInfo], None], reread: SettingsReader | None = None
) -> int:
    """Run a node until it is told to stop, and return the exit code.

    ``announce`` is called when the node is ready; after a restart only with a new root key.
    ``reread`` reads the settings again, where they can change.

    Raises:
        StartupError: The node could not start; it leaves nothing unfinished behind.
    """
    DataFolder(settings.data).check_usable()
    limit_malloc_arenas()
    retain_freed_memory()
    try:
        with contextlib.ExitStack() as stack:
            listeners = [stack.enter_context(listener) for listener in listen(settings)]
            start_numbers = itertools.count()

            def serve(chosen: Settings, on_ready: Callable[[ReadyInfo], None]) -> Settings | None:
                is_restart, read_settings = next(start_numbers) > 0, reread or (lambda: settings)
                try:
                    return processes.run(
                        _serve(chosen, listeners, on_ready, read_settings, is_restart=is_restart)
                    )
                finally:
                    processes.ignore_signal(Signal.RELOAD)

            _serve_with_restarts(settings, serve, announce)
            return Exit.OK
    except CorruptError as error:
        raise StartupError(error.message, Exit.DATA_UNUSABLE) from error


def _serve_with_restarts(
    settings: Settings,
    serve: Callable[[Settings, Callable[[ReadyInfo], None]], Settings | None],
    announce: Callable[[ReadyInfo], None],
) -> None:
    """Run the node until it is told to stop, and restart it when its settings change.

    If the node cannot start with the new settings, it is started with the previous ones.
    """
    started: list[ReadyInfo] = []

    def on_ready(ready: ReadyInfo) -> None:
        started.append(ready)
        if ready.root_key:  # the rest was announced at the first start
            announce(ready)

    next_settings = serve(settings, announce)
    while next_settings is not None:
        started.clear()
        release_memory(also_old=True)  # free the previous node instance and its caches
        try:
            settings, next_settings = next_settings, serve(next_settings, on_ready)
        except AeorError as error:
            if started or next_settings is settings:
                raise
            log.warning(
                "cannot run with the new settings; continuing with the previous ones",
                reason=error.message,
            )
            next_settings = settings


async def _serve(
    settings: Settings,
    listeners: Sequence[socket.socket],
    announce: Callable[[ReadyInfo], None],
    reread: SettingsReader,
    *,
    is_restart: bool,
) -> Settings | None:
    """Run a node until it is told to stop; returns the new settings if it is to restart."""
    stop = asyncio.Event()
    for signal in (Signal.TERMINATE, Signal.INTERRUPT):
        processes.add_signal_handler(signal, stop.set)
    gate = StartupGate(SystemClock())
    web = make_server(settings, gate)
    reloader = Reloader(settings, reread, web.config.ssl)
    processes.add_signal_handler(Signal.RELOAD, reloader.reload_requested.set)
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(web.stop)
        stack.callback(gate.close)
        await web.start(listeners)
        port = listeners[0].getsockname()[1]
        ready = await _start(
            stack, settings, gate, port, web, reloader.restart, is_restart=is_restart
        )
        reduce_gc_frequency()
        announce(ready)
        await blocking.run(DataFolder(ready.data).remove_unshown_key)
        await blocking.run(DataFolder(ready.data).mark_ready)
        log.info("ready", url=ready.url, data=str(ready.data), node=ready.node_id, pid=os.getpid())
        next_settings = await _wait_for_stop_or_restart(stop, reloader)
        log.info("stopping", data=str(ready.data))
        # One slow transfer would keep all other clients waiting for longer than they retry.
        web.is_stop_urgent = await blocking.run(RotationFiles(ready.data).pending_path.exists)
    log.info("stopped")
    if (
        next_settings is not None and reloader.reload_requested.is_set()
    ):  # a reload was requested during shutdown
        reloader.restart()
        next_settings = await reloader.next_settings()
    return None if stop.is_set() else next_settings


async def _wait_for_stop_or_restart(stop: asyncio.Event, reloader: Reloader) -> Settings | None:
    """Wait until the node is told to stop; returns the new settings if it is to restart."""
    stopped = asyncio.create_task(stop.wait())
    change = asyncio.create_task(reloader.next_settings())
    await asyncio.wait({stopped, change}, return_when=asyncio.FIRST_COMPLETED)
    stopped.cancel()
    change.cancel()
    return None if stopped.done() else change.result()


async def _start(
    stack: contextlib.AsyncExitStack,
    settings: Settings,
    gate: StartupGate,
    port: int,
    web: WebServer,
    restart: Callable[[], None],
    *,
    is_restart: bool,
) -> ReadyInfo:
    """Open the data folder and start the node; ``stack`` stops the node and closes the folder."""
    cluster_listeners = stack.enter_context(listen_on_cluster_port(settings))
    wall, folder = SystemClock(), DataFolder(settings.data)
    data = await open_data(settings, folder, gate, port, is_restart=is_restart)
    stack.push_async_callback(blocking.run, data.repository.close)
    configured, settings = (
        settings,
        await blocking.run(apply_setting_overrides, settings, data.repository),
    )
    await blocking.run(_record_service_url, settings, data, port)
    bus, counters = _register_commit_listeners(data)
    data.accounts.tombstone_retention_ms = int(1000 * settings.tombstone_retention)
    seal = seal_secret(data.key)
    aeordb_book = await blocking.run(_open_aeordb_peer_book, folder)
    stack.push_async_callback(blocking.run, aeordb_book.close)
    sync_stats = await _open_stats(folder, data, bus)
    stack.push_async_callback(blocking.run, sync_stats.history.close)
    tls = NodeTls(settings, data.key, web.config.ssl)
    rotations, signed_node_key = await blocking.run(_prepare_rotations, settings, folder, data)
    member = Member(
        data.repository,
        mint=partial(peer_token, data.key, wall),
        wall=wall,
        sync_interval_s=settings.sync_interval,
        versionless=AeordbPeers(data.repository, aeordb_book, seal, wall),
        own_url=own_url(settings, port),
        advertised_url=advertised_url(settings, port),
        facts=replace(own_metadata(settings, port), signed_node_key=signed_node_key),
        stats=sync_stats,
        commits=bus,
        tombstone_retention_s=settings.tombstone_retention,
        dial=dialer(tls.trust),
        defaults=PeerConnectionDefaults(
            settings.compression,
            settings.bandwidth_limit,
            settings.auto_sync,
            settings.failure_detector,
            settings.replace_after,
            settings.upload_limit,
        ),
        role=RoleSettings(settings.replica_only, settings.reject_local_writes),
        terms=ConsistencySettings(settings.consistency, settings.ack_timeout),
        rotations=rotations,
    )
    srv = create_srv_discovery(settings, member)
    own_addresses = OwnAddresses(settings.advertise_url, has_cluster_certificate=settings.tls)
    port_mapper = PortMapper(settings, port, data.repository, own_addresses.set_mapped_url, wall)
    await port_mapper.load()
    public = PublicAddress(settings, data.repository, web, own_addresses, port_mapper, wall)
    node = Node(
        repository=data.repository,
        tree=data.repository,
        member=member,
        accounts=data.accounts,
        files=FileServices(data.repository, data.accounts, data.key, wall, settings.data),
        signing_key=data.key,
        seal_secret=seal,
        former_app_secret=await blocking.run(former_app_secret, data.repository),
        bus=bus,
        wall=wall,
        is_auth_disabled=settings.auth == AuthMode.DISABLED,
        jwt_expiry=settings.jwt_expiry,
        started_ms=wall.now_ms(),
        folder=folder.path,
        state_folder=_state_folder(),
        sync_stats=sync_stats,
        counters=counters,
        gc_interval=settings.gc_interval,
        previous_fingerprints=await blocking.run(former_cluster_names, data.repository, data.key),
        address=known_external_url(settings, port),
        own_addresses=own_addresses,
        port_mapper=port_mapper,
        find_lan_host=partial(lan_host, settings),
        srv_peers=srv,
        joiner=Joiner(settings, folder, data, member, gate, port, dialer(tls.trust), restart),
        rotations=rotations,
        seen_hosts=tls.requested_hosts,
        leader=LeaderTracker(data.repository.catch_up),
        forwarder=Forwarder(tls.trust),
        search=open_search(settings, data, bus, wall),
        thumbnails=await blocking.run(open_thumbnails, settings, data),
        public_address=public,
        sharing=PublicLinkSettings(settings.share, settings.share_url),
        sso=settings.sso,
        backups=None if settings.shared else BackupMonitor(folder.path.absolute(), wall),
    )
    supervisor = Supervisor()
    stack.push_async_callback(_stop, node, supervisor, web)
    stack.callback(gate.close)
    await tls.start(member.roster, port, wall)
    await blocking.run(remove_unfinished_imports, folder.path)  # leftovers of the last run
    await BackgroundServices(node, data, settings, srv, supervisor).start(port, restart)
    await public.load()
    supervisor.start("public address", public.run)
    supervisor.start("public port mapping", public.mapper.run)
    if rotations is not None:
        supervisor.start("rotations", partial(rotations.run, member.roster.facts, restart))
    gate.open(node)
    supervisor.start("certificate", tls.renew_periodically)
    supervisor.start("port mapping", port_mapper.run)
    supervisor.start(
        "link uses", partial(node.limits.link_usage.flush_periodically, node.record_link_use)
    )
    supervisor.start("webdav reads", node.files.dav_reads.run)
    await stack.enter_async_context(
        ClusterPort(node, configured, settings).serving(cluster_listeners)
    )
    url = own_url(settings, port)
    return ReadyInfo(
        version=__version__,
        url=url,
        host=settings.host,
        data=folder.path.absolute(),
        node_id=member.node_id,
        root_key=data.new_root_key,
        joined=data.joined,
        shares_keys=data.shares_keys,
        is_open=node.is_auth_disabled,
        console=await startup_console_url(node, url, data.new_root_key)
        if settings.console
        else None,
        fingerprint=tls.fingerprint,
        has_joined=bool(await blocking.run(JOINED.all, data.repository)),
    )


def _prepare_rotations(
    settings: Settings, folder: DataFolder, data: OpenedData
) -> tuple[RotationFollower | None, bytes]:
    """Return the node's follower of rotations, and the node key to publish. Blocking."""
    node_id = data.repository.head.node
    if settings.shared is not None or settings.identity_file is not None:
        return None, sign_node_key(data.key, node_id, b"")
    files, statement = RotationFiles(folder.path), b""
    with contextlib.suppress(OSError):  # a node also starts on a full disk
        public_key = public_node_key(files.load_or_create_node_key())
        statement = sign_node_key(data.key, node_id, public_key)
        record_node_key_change(files, data.repository, data.key)
    return RotationFollower(folder, data.repository, data.key), statement


def _record_service_url(settings: Settings, data: OpenedData, port: int) -> None:
    """Record how a restore starts this node, unless the service would expose it differently."""
    is_plain = settings.auth == AuthMode.SELF and settings.host == "0.0.0.0"  # noqa: S104
    url = f"{settings.scheme}://localhost:{port}" if is_plain and not settings.tls_cert else ""
    with contextlib.suppress(AeorError):  # a node also starts on a full disk
        SERVICE_URL.write(data.repository, url)


async def _stop(node: Node, supervisor: Supervisor, web: WebServer) -> None:
    """Stop the node's background work and request handling."""
    node.bus.close()
    node.files.collector.stop()
    if node.search is not None:
        node.search.close()
    if node.thumbnails is not None:
        node.thumbnails.close()
    while supervisor.names:  # the leader may start more in the meantime
        await supervisor.stop(supervisor.names[-1])
    await node.member.stop()
    await node.forwarder.close()
    await web.stop()
    await node.limits.link_usage.flush(node.record_link_use)
    await node.files.dav_reads.flush()
    await blocking.run(node.files.chunk_access.index.close)


def _register_commit_listeners(data: OpenedData) -> tuple[Bus[Committed], Counters]:
    """Register and return the commit listeners: the event bus and the counters."""
    bus: Bus[Committed] = Bus()
    data.repository.add_commit_listener(bus.publish_threadsafe)
    counters = Counters()
    data.repository.add_commit_listener(counters.record_commit)
    return bus, counters


async def _open_stats(folder: DataFolder, data: OpenedData, bus: Bus[Committed]) -> SyncStats:
    """Return the statistics of all cycles, with those of earlier runs."""
    wall = SystemClock()
    history = await blocking.run(SyncHistory, folder.path / "ledger.sqlite3", wall.now_ms())
    sync_stats = SyncStats(history, wall)
    # An empty commit event wakes the listeners, so that they reread the statistics.
    sync_stats.listen(lambda: bus.publish(Committed(data.repository.head, ())))
    return sync_stats


def _open_aeordb_peer_book(folder: DataFolder) -> AeordbStateStore:
    try:
        return AeordbStateStore(folder.path / FILE_NAME)
    except AeorError as error:
        raise StartupError(error.message, Exit.DATA_UNUSABLE) from error


def _state_folder() -> Path | None:
    try:
        return app_directory("XDG_STATE_HOME")
    except StartupError:  # the home folder is not known
        return None
