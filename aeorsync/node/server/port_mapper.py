"""Keeps a port of the router mapped to this node, while port mapping is on.

    on     the mapping is requested every minute, because a router forgets it when it restarts
    off    the mapping is removed; if the router does not respond, this is retried every minute

The switch, the external port and the PCP nonce are a local record. The node therefore asks for the
same port after every restart, and devices that are away still know its URL. For the same reason,
stopping the node leaves the mapping in place. If the node starts with settings that are unsafe on
the internet, it removes the mapping.
"""

import asyncio
import contextlib
import dataclasses
import socket
from collections.abc import Awaitable, Callable
from ipaddress import IPv4Address
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.config.settings import AuthMode, Settings
from aeorsync.core.addresses import is_loopback
from aeorsync.errors import ConflictError
from aeorsync.node.storage.store.local_records import LocalRecord, LocalRecordStore, as_json
from aeorsync.remote.routers import nat_pmp, pcp, upnp
from aeorsync.remote.routers.base import (
    LEASE_S,
    Gateway,
    Mapping,
    MappingClient,
    MappingError,
    MappingRefusedError,
    MappingRequest,
    NoRouterError,
    NotPublicError,
    no_response_error,
)
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.own_addresses import (
    is_own_address,
    source_address_toward,
)
from aeorsync.system import network
from aeorsync.wire.port_mapping import MappingProtocol, MappingState, PortMappingStatus
from aeorsync.wire.router_messages import NONCE_SIZE

RENEWAL_INTERVAL_S: Final = 60.0
_MIN_RENEWAL_INTERVAL_S: Final = 5.0
_PROTOCOL_DEADLINE_S: Final = 15.0
_EXPIRY_MARGIN_S: Final = 600  # routers delete expired mappings only from time to time
_CLIENTS: Final[dict[MappingProtocol, MappingClient]] = {
    "pcp": pcp,
    "nat-pmp": nat_pmp,
    "upnp": upnp,
}
"""The protocols, in the order in which they are tried."""
_FORWARD_MANUALLY: Final = (
    "Or forward TCP port {port} to this machine in the router's settings, and publish the "
    "router's public address with `aeorsync addresses add ADDRESS`."
)
_USE_TUNNEL: Final = (
    "The router is offline, behind another router, or behind your provider's NAT. In the last two "
    "cases, use a tunnel, a VPN or a second node, and publish its address with "
    '`aeorsync addresses add ADDRESS`. See "Sync away from home" in the manual.'
)
_FAILURES: Final[tuple[tuple[type[MappingError], MappingState, str], ...]] = (
    (NotPublicError, "not-public", _USE_TUNNEL),
    (
        MappingRefusedError,
        "refused",
        f"Allow this machine to open ports in the router's settings. {_FORWARD_MANUALLY}",
    ),
    (
        NoRouterError,
        "no-router",
        f"Turn on UPnP, NAT-PMP or PCP in the router's settings. {_FORWARD_MANUALLY}",
    ),
)
"""The state and the advice for each error. If protocols fail differently, the first row counts."""

log = get_logger(__name__)


class Lease(msgspec.Struct, frozen=True, kw_only=True):
    """A mapping that a router has granted, with all that is needed to remove it."""

    protocol: MappingProtocol
    gateway: str
    internal_address: str
    internal_port: int
    external_address: str
    external_port: int
    is_permanent: bool

    @property
    def url(self) -> str:
        """The node's URL on the internet."""
        return f"https://{self.external_address}:{self.external_port}"

    def leads_to(self, request: MappingRequest) -> bool:
        """Whether the mapping forwards to the address and port of a request."""
        target = (str(request.internal_address), request.internal_port)
        return (self.internal_address, self.internal_port) == target


class MappingRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The stored state of port mapping."""

    enabled: bool
    nonce: bytes
    external_port: int | None = None  # the port last granted; it outlives the lease
    lease: Lease | None = None  # the mapping that may be on the router


RECORD: Final = LocalRecord("port_mapping", "state", as_json(MappingRecord))


def unavailable_reason(settings: Settings) -> str | None:
    """Return why a node with these settings must not map a port, or None if it may."""
    if settings.auth is AuthMode.DISABLED:
        return (
            "With --auth disabled, anyone on the internet could read and change every file. "
            "Start the node with --auth self."
        )
    if not settings.tls:
        return (
            "Devices use a mapped port only if the cluster's own certificate protects it. "
            "Start the node with --tls auto."
        )
    if is_loopback(settings.host):
        return (
            f"The router cannot reach a node that listens only on {settings.host}. "
            "Start the node with --host 0.0.0.0."
        )
    return None


def locate_gateway(host: str) -> Gateway:
    """Return the default gateway for a node that listens on ``host``. Blocking.

    Raises:
        NoRouterError: There is no gateway, or it could not reach the node.
    """
    address = network.find_default_gateway()
    if address is None:
        raise NoRouterError("This machine has no default IPv4 gateway.")
    try:
        source = source_address_toward(address)
        if host in {"0.0.0.0", "::"}:  # noqa: S104  # only compared
            return Gateway(address, source)
        listening = [IPv4Address(one[4][0]) for one in socket.getaddrinfo(host, 0, socket.AF_INET)]
    except OSError as error:
        text = f"The router at {address} cannot reach a node that listens on {host}."
        raise NoRouterError(text) from error
    return Gateway(address, source if source in listening else listening[0])


class PortMapper:
    """The port mapping of one node. Belongs to its event loop. Call `load` first."""

    def __init__(
        self,
        settings: Settings,
        port: int,
        store: LocalRecordStore,
        publish: Callable[[str | None], None],
        wall: WallClock,
        *,
        locate: Callable[[str], Gateway] = locate_gateway,
        stored_as: LocalRecord[MappingRecord] = RECORD,
    ) -> None:
        """``publish`` receives the node's URL on the internet, or None, after every attempt."""
        self._host = settings.host
        self._port = port
        self._store = store
        self._stored_as = stored_as
        self._publish = publish
        self._wall = wall
        self._locate = locate
        self._unavailable = unavailable_reason(settings)
        self._record = MappingRecord(enabled=False, nonce=b"")
        self._status = PortMappingStatus(enabled=False, state="off")
        self._granted_at = wall.monotonic()  # a stored lease was granted no later than this
        self._lock = asyncio.Lock()  # held while the record changes or the router is called
        self._switched = asyncio.Event()
        self.renewal_interval_s = RENEWAL_INTERVAL_S

    @property
    def status(self) -> PortMappingStatus:
        """The result of the last attempt."""
        return replace(self._status, unavailable=self._unavailable)

    async def load(self) -> None:
        """Read the stored state, and publish the URL from before the restart."""
        stored = await blocking.run(self._stored_as.read, self._store)
        if stored is not None:
            self._record = stored
        if self._record.enabled:
            self._status = PortMappingStatus(enabled=True, state="pending")
            self._publish(self._url_to_publish())

    async def run(self) -> None:
        """Renew or remove the mapping periodically, until cancelled."""
        while True:
            await self.refresh()
            with contextlib.suppress(TimeoutError):
                while True:  # `set_enabled` makes its own attempt, which restarts the interval
                    self._switched.clear()
                    async with asyncio.timeout(self.renewal_interval_s):
                        await self._switched.wait()

    async def refresh(self) -> None:
        """Renew the mapping if it is wanted, or else remove what is left of it."""
        async with self._lock:
            await self._reconcile()

    async def set_enabled(self, *, enabled: bool, external_port: int = 0) -> PortMappingStatus:
        """Turn port mapping on or off, and return the first result.

        ``external_port`` is the port to ask for when it is turned on, if that matters.

        Raises:
            ConflictError: The node's settings do not allow port mapping.
        """
        if enabled and self._unavailable:
            raise ConflictError(f"Port mapping was not turned on. {self._unavailable}")
        async with self._lock:
            before = self._record
            if enabled != before.enabled:
                nonce = before.nonce or randomness.token_bytes(NONCE_SIZE)
                port = external_port or before.external_port
                await self._save(replace(before, enabled=enabled, nonce=nonce, external_port=port))
                self._status = PortMappingStatus(
                    enabled=enabled, state="pending" if enabled else "off"
                )
            if before.enabled and not enabled and before.lease is None:
                await self._remove_unconfirmed_mapping()
            await self._reconcile()
            self._switched.set()
            return self.status

    async def _reconcile(self) -> None:
        self.renewal_interval_s = RENEWAL_INTERVAL_S
        if not self._record.enabled:
            status = await self._remove_lease()
        elif self._unavailable:
            leftover = await self._remove_lease()
            reason = " ".join(filter(None, (self._unavailable, leftover.reason)))
            status = replace(leftover, enabled=True, state="refused", reason=reason)
        else:
            status = await self._request_lease()
        if status != self._status:
            write = log.warning if status.reason else log.info
            write("port mapping changed", state=status.state, url=status.url, reason=status.reason)
        self._status = status
        self._publish(self._url_to_publish())

    def _url_to_publish(self) -> str | None:
        """Return the lease's URL. A failed renewal does not withdraw it while the lease lasts."""
        lease, state = self._record.lease, self._status.state
        if lease is None or self._unavailable or self._is_lease_time_over():
            return None
        return None if state in {"off", "not-public"} else lease.url

    def _is_lease_time_over(self) -> bool:
        return self._wall.monotonic() - self._granted_at > LEASE_S + _EXPIRY_MARGIN_S

    async def _request_lease(self) -> PortMappingStatus:
        """Try each protocol until one grants the mapping, starting with the one that last did."""
        try:
            gateway = await blocking.run(self._locate, self._host)
        except NoRouterError as error:
            return self._failure_status(None, {None: error})
        request, lease = self._mapping_request(gateway), self._record.lease
        if lease is not None and not lease.leads_to(request):
            await self._remove_lease()  # it occupies the external port
        errors: dict[MappingProtocol | None, MappingError] = {}
        for protocol in sorted(_CLIENTS, key=lambda one: lease is None or one != lease.protocol):
            try:
                mapping = await _call(_CLIENTS[protocol].add_mapping, gateway, request)
            except MappingError as error:
                errors[protocol] = error
                continue
            if self._should_wait_for_own_port(gateway, request, mapping):
                unwanted = dataclasses.replace(request, external_port=mapping.external_port)
                with contextlib.suppress(MappingError):
                    await _call(_CLIENTS[protocol].remove_mapping, gateway, unwanted)
                return _waiting_status(gateway, protocol, request.external_port)
            return await self._accept_mapping(gateway, protocol, mapping)
        return self._failure_status(str(gateway.address), errors)

    def _should_wait_for_own_port(
        self, gateway: Gateway, request: MappingRequest, mapping: Mapping
    ) -> bool:
        """Whether the router offers another port only because this node's address has changed.

        The lease for the earlier address cannot be removed from the new one, but it will expire.
        Devices that are away then reconnect, whereas they would never learn another port.
        """
        lease = self._record.lease
        return (
            lease is not None
            and not (lease.leads_to(request) or lease.is_permanent)
            and lease.gateway == str(gateway.address)
            and lease.external_port != mapping.external_port
        )

    def _mapping_request(self, gateway: Gateway) -> MappingRequest:
        external_port = self._record.external_port or self._port
        return MappingRequest(gateway.local_address, self._port, external_port, self._record.nonce)

    async def _accept_mapping(
        self, gateway: Gateway, protocol: MappingProtocol, mapping: Mapping
    ) -> PortMappingStatus:
        lease = Lease(
            protocol=protocol,
            gateway=str(gateway.address),
            internal_address=str(gateway.local_address),
            internal_port=self._port,
            external_address=str(mapping.external_address),
            external_port=mapping.external_port,
            is_permanent=mapping.lifetime_s is None,
        )
        previous = self._record.lease
        if previous and previous.is_permanent and previous.external_port != lease.external_port:
            log.warning(
                "an earlier mapping may remain; delete it in the router's settings",
                port=previous.external_port,
            )
        if self._record.external_port not in {None, lease.external_port}:
            log.warning(
                "the router assigned another port; devices that are away may not find this node",
                before=self._record.external_port,
                url=lease.url,
            )
        await self._save(replace(self._record, external_port=lease.external_port, lease=lease))
        self._granted_at = self._wall.monotonic()
        half_life_s = (mapping.lifetime_s or LEASE_S) / 2
        self.renewal_interval_s = max(
            _MIN_RENEWAL_INTERVAL_S, min(RENEWAL_INTERVAL_S, half_life_s)
        )
        return PortMappingStatus(
            enabled=True, state="mapped", url=lease.url, protocol=protocol, gateway=lease.gateway
        )

    def _failure_status(
        self, gateway: str | None, errors: dict[MappingProtocol | None, MappingError]
    ) -> PortMappingStatus:
        return next(
            PortMappingStatus(
                enabled=True,
                state=state,
                protocol=None if kind is NoRouterError else protocol,
                gateway=gateway,
                reason=error.message,
                advice=advice.format(port=self._port),
            )
            for kind, state, advice in _FAILURES
            for protocol, error in errors.items()
            if isinstance(error, kind)
        )

    async def _remove_lease(self) -> PortMappingStatus:
        """Remove the stored lease from the router, and return the status for the state `off`."""
        if (lease := self._record.lease) is not None:
            try:
                if lease.is_permanent or not self._is_lease_time_over():
                    await self._remove_from_router(lease)
            except MappingError as error:
                return _leftover_status(lease, error)
            await self._save(replace(self._record, lease=None))
        return PortMappingStatus(enabled=False, state="off")

    async def _remove_from_router(self, lease: Lease) -> None:
        gateway = await blocking.run(self._locate, "0.0.0.0")  # noqa: S104  # nothing listens
        if str(gateway.address) != lease.gateway:
            raise NoRouterError(f"The router at {lease.gateway} is no longer the default gateway.")
        address = IPv4Address(lease.internal_address)
        if await blocking.run(is_own_address, address):
            gateway = dataclasses.replace(gateway, local_address=address)
        elif lease.protocol != "upnp":  # the others identify a mapping by the sender's address
            raise MappingRefusedError(f"This machine no longer has the address {address}.")
        request = MappingRequest(
            address, lease.internal_port, lease.external_port, self._record.nonce
        )
        await _call(_CLIENTS[lease.protocol].remove_mapping, gateway, request)

    async def _remove_unconfirmed_mapping(self) -> None:
        """Remove a mapping that the router may have made although its response was lost."""
        with contextlib.suppress(NoRouterError):
            gateway = await blocking.run(self._locate, self._host)
            request = self._mapping_request(gateway)
            for client in _CLIENTS.values():
                with contextlib.suppress(MappingError):
                    await _call(client.remove_mapping, gateway, request)

    async def _save(self, record: MappingRecord) -> None:
        if record != self._record:
            await blocking.run(self._stored_as.write, self._store, record)
            self._record = record


async def _call[T](
    function: Callable[[Gateway, MappingRequest], Awaitable[T]],
    gateway: Gateway,
    request: MappingRequest,
) -> T:
    """Call the router with a deadline, so that a slow router cannot hold the lock for long."""
    try:
        async with asyncio.timeout(_PROTOCOL_DEADLINE_S):
            return await function(gateway, request)
    except TimeoutError:
        raise no_response_error(gateway) from None


def _waiting_status(gateway: Gateway, protocol: MappingProtocol, port: int) -> PortMappingStatus:
    return PortMappingStatus(
        enabled=True,
        state="refused",
        protocol=protocol,
        gateway=str(gateway.address),
        reason=f"The router still forwards port {port} to this node's earlier address.",
        advice=(
            "That mapping expires within an hour, or you can delete it in the router's settings. "
            "To avoid this, give this machine a fixed address there."
        ),
    )


def _leftover_status(lease: Lease, error: MappingError) -> PortMappingStatus:
    expiry = "does not expire" if lease.is_permanent else "expires within an hour"
    return PortMappingStatus(
        enabled=False,
        state="off",
        protocol=lease.protocol,
        gateway=lease.gateway,
        reason=f"Port {lease.external_port} may still be open on the router. {error.message}",
        advice=f"The mapping {expiry}. To close the port now, delete it in the router's settings.",
    )
