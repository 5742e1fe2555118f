"""Serves browsers on a second port, with a certificate that they trust, and renews it.

Devices ask for the same name but trust only the cluster's own authority, so they keep the first
port. The name, the account and the certificate are local records; they never leave this node.
Python loads certificates only from files, so each is written to ``DATA/public.pem`` for a moment.

A certificate is renewed after two thirds of its lifetime. A failure is retried with backoff, and
the old certificate is served until it expires.
"""

import asyncio
import contextlib
import re
import socket
import ssl
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

import msgspec
from msgspec.structs import replace

from aeorsync.config.settings import AuthMode, Settings
from aeorsync.core.addresses import is_local_address, is_loopback
from aeorsync.core.times import utc_datetime
from aeorsync.errors import AeorError, BadRequestError, ConflictError, UnavailableError
from aeorsync.node.api.state.own_addresses import OwnAddresses
from aeorsync.node.server.port_mapper import MappingRecord, PortMapper
from aeorsync.node.server.web_server import WebServer, listen_at
from aeorsync.node.storage.store.local_records import (
    RAW,
    LocalRecord,
    LocalRecordStore,
    as_json,
)
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import wait_for_event
from aeorsync.runtime.durable import write_atomically
from aeorsync.runtime.log import get_logger
from aeorsync.wire.public_address import (
    HTTPS_PORT,
    TXT_PLACEHOLDER,
    PublicAddressRequest,
    PublicAddressStatus,
)

if TYPE_CHECKING:
    from aeorsync.remote.acme import Authority

_CHECK_INTERVAL_S: Final = 60.0
_FIRST_RETRY_MS: Final = 60_000
_RETRY_FACTOR: Final = 3
"""Let's Encrypt allows five failed checks of a name in an hour."""
_MAX_RETRY_MS: Final = 6 * 3_600_000
_ACME_PROTOCOL: Final = "acme-tls/1"
_PEEK_INTERVAL_S: Final = 0.02
_PEEK_ATTEMPTS: Final = 250
_TLS_HEADER_BYTES: Final = 5
_NAME: Final = re.compile(r"(?=.{1,253}\Z)([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z][a-z0-9-]+")

log = get_logger(__name__)


class PublicName(msgspec.Struct, frozen=True, kw_only=True):
    """The stored name, with its certificate once there is one."""

    name: str
    outside_port: int
    directory: str  # the authority whose terms were agreed to
    dns_update_url: str | None = None
    pem: bytes = b""  # the key and the chain
    issued_at: int = 0
    expires_at: int = 0
    refused_until: int = 0  # from the `Retry-After` of the authority

    def __repr__(self) -> str:
        return f"PublicName({self.name!r})"

    @property
    def url(self) -> str:
        """The URL for visitors."""
        port = "" if self.outside_port == HTTPS_PORT else f":{self.outside_port}"
        return f"https://{self.name}{port}"

    @property
    def renew_at(self) -> int:
        """When a new certificate is due."""
        return self.expires_at - (self.expires_at - self.issued_at) // 3


_NAME_RECORD: Final = LocalRecord("public_address", "name", as_json(PublicName))
_ACCOUNT_RECORD: Final = LocalRecord("public_address", "account", RAW)
_MAPPING_RECORD: Final = LocalRecord("port_mapping", "public", as_json(MappingRecord))


def unavailable_reason(settings: Settings) -> str | None:
    """Return why a node with these settings must not have a public address, or None."""
    if settings.auth is AuthMode.DISABLED:
        return "With --auth disabled, anyone could read every file. Start it with --auth self."
    if settings.shared is not None:
        return "The processes of a shared store need a proxy, which obtains the certificate."
    if is_loopback(settings.host):
        return f"The node listens only on {settings.host}. Start it with --host 0.0.0.0."
    return None


class PublicAddress:
    """The public address of one node. Belongs to its event loop. Call `load` first."""

    def __init__(
        self,
        settings: Settings,
        store: LocalRecordStore,
        web: WebServer,
        addresses: OwnAddresses,
        device_mapper: PortMapper,
        wall: WallClock,
    ) -> None:
        self._settings, self._store, self._web = settings, store, web
        self._addresses, self._device_mapper, self._wall = addresses, device_mapper, wall
        self._unavailable = unavailable_reason(settings)
        self.mapper = PortMapper(
            settings, settings.public_port, store, lambda _: None, wall, stored_as=_MAPPING_RECORD
        )
        self._public: PublicName | None = None
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)  # handshakes fail until it is set
        self._challenge: ssl.SSLContext | None = None
        self._accepting: list[asyncio.Task[None]] = []
        self._failure: AeorError | None = None
        self._retry_ms = self._retry_at = 0
        self._lock = asyncio.Lock()
        self._changed = asyncio.Event()

    @property
    def status(self) -> PublicAddressStatus:
        """The name, its certificate and the last failure."""
        public, url = self._public, self._addresses.public_url
        if public is None:
            return PublicAddressStatus(state="off", unavailable=self._unavailable)
        reason = self._unavailable or (self._failure and self._failure.message)
        reason = reason or self._mapping_problem(public)
        return PublicAddressStatus(
            state="active" if url else "failed" if reason else "pending",
            name=public.name,
            url=url,
            challenge="dns-01" if public.dns_update_url else "tls-alpn-01",
            local_port=self._settings.public_port,
            outside_port=public.outside_port,
            expires_at=public.expires_at or None,
            reason=reason,
            advice=self._advice(public) if reason and not self._unavailable else None,
            unavailable=self._unavailable,
        )

    def _mapping_problem(self, public: PublicName) -> str | None:
        mapping = self.mapper.status
        is_wanted = mapping.url is not None and urlsplit(mapping.url).port == public.outside_port
        if not mapping.enabled or mapping.state == "pending" or is_wanted:
            return None
        return f"The router did not open port {public.outside_port}."

    def _advice(self, public: PublicName) -> str:
        forward = (
            f"port {public.outside_port} to port {self._settings.public_port} of this machine"
        )
        if self._failure is None:
            return f"Forward {forward} in the router's settings."
        if not isinstance(self._failure, ConflictError):
            return "The node keeps trying."
        if public.dns_update_url:
            return "Check the name and the update URL. The node keeps trying."
        return (
            f"Check that {public.name} has your public address, and that the router forwards "
            f"{forward}. The node keeps trying."
        )

    async def load(self) -> None:
        """Serve the stored certificate, if there is one."""
        await self.mapper.load()
        self._public = await blocking.run(_NAME_RECORD.read, self._store)
        if self._public is not None and self._public.pem and not self._unavailable:
            await self._attempt(self._public, may_issue=False)

    async def run(self) -> None:
        """Renew the certificate whenever that is due; runs until cancelled."""
        try:
            await self.follow_port_mapping()
            while True:
                self._changed.clear()
                async with self._lock:
                    pause_s = await self._renew_if_due()
                await wait_for_event(self._changed, pause_s)
        finally:
            await self._stop_listening()

    async def _renew_if_due(self) -> float | None:
        """Return the seconds until the next check, or None if nothing needs checking."""
        if self._public is None or self._unavailable:
            return None
        if self._wall.now_ms() >= self._due_at(self._public):
            await self._attempt(self._public)
        self._publish()
        remaining_s = (self._due_at(self._public) - self._wall.now_ms()) / 1000
        return min(max(remaining_s, 1), _CHECK_INTERVAL_S)

    def _due_at(self, public: PublicName) -> int:
        return self._retry_at if self._failure else public.renew_at

    async def change(self, request: PublicAddressRequest) -> PublicAddressStatus:
        """Set or remove the name, and return the first result.

        Raises:
            ConflictError: The settings allow no public address, or the terms were not agreed to.
        """
        wanted = None if request.name is None else self._read_request(request.name, request)
        if wanted is not None and not request.agrees_to_terms:
            terms_url = await (await blocking.run(self._open_authority, wanted)).terms_url()
            error = ConflictError(f"First agree to {terms_url}; nothing was changed")
            error.details["terms_url"] = terms_url
            raise error
        async with self._lock:
            old = self._public
            if wanted and old and (old.name, old.directory) == (wanted.name, wanted.directory):
                wanted = replace(
                    old, outside_port=wanted.outside_port, dns_update_url=wanted.dns_update_url
                )
            else:
                self._retry_ms = 0
            await self._save(wanted)
            self._failure = None
            if wanted is None or old is None or wanted.url != old.url:
                await self._stop_listening()
                await self.mapper.set_enabled(enabled=False)
            if wanted is not None:
                await self.follow_port_mapping()
                await self._attempt(wanted)
            self._changed.set()
            return self.status

    async def follow_port_mapping(self) -> None:
        """Open or close the router's port for the name, after port mapping was switched."""
        public, devices = self._public, self._device_mapper.status
        if public and devices.enabled and not (devices.unavailable or self._unavailable):
            await self.mapper.set_enabled(enabled=True, external_port=public.outside_port)
        elif self.mapper.status.enabled:
            await self.mapper.set_enabled(enabled=False)

    def _read_request(self, text: str, request: PublicAddressRequest) -> PublicName:
        if self._unavailable:
            raise ConflictError(f"Nothing was changed. {self._unavailable}")
        name, update_url = text.lower().removesuffix("."), request.dns_update_url
        with contextlib.suppress(UnicodeError):
            name = name[:1024].encode("idna").decode()  # longer names are invalid, and slow
        if not _NAME.fullmatch(name) or is_local_address(f"https://{name}"):
            raise BadRequestError(
                "a certificate needs a public DNS name without a port, such as home.example.org; "
                "nothing was changed"
            )
        if update_url is None and request.port not in {None, HTTPS_PORT}:
            raise BadRequestError("a port other than 443 needs --dns; nothing was changed")
        if update_url is not None and not (
            update_url.startswith("https://") and TXT_PLACEHOLDER in update_url
        ):
            raise BadRequestError(
                f"the update URL must begin with https:// and contain {TXT_PLACEHOLDER}; nothing "
                "was changed"
            )
        return PublicName(
            name=name,
            outside_port=request.port
            or (self._settings.public_port if update_url else HTTPS_PORT),
            directory=self._settings.acme_directory,
            dns_update_url=update_url,
        )

    async def _attempt(self, public: PublicName, *, may_issue: bool = True) -> None:
        """Listen, and serve a certificate that is not due yet. Record a failure."""
        try:
            await self._listen()
            if public.pem:
                self._context = await blocking.run(self._load_context, public.pem)
            if may_issue and self._wall.now_ms() >= public.renew_at:
                await self._issue(public)
        except AeorError as error:
            self._failure, now = error, self._wall.now_ms()
            self._retry_ms = min(self._retry_ms * _RETRY_FACTOR or _FIRST_RETRY_MS, _MAX_RETRY_MS)
            # A short-lived certificate must not expire during the first pause.
            left_ms = public.expires_at - now
            self._retry_at = now + min(
                self._retry_ms, left_ms // 2 if left_ms > 0 else _MAX_RETRY_MS
            )
            log.warning(
                "no trusted certificate; will retry", name=public.name, reason=error.message
            )
        else:
            self._failure, self._retry_ms = None, 0
        self._publish()

    async def _issue(self, public: PublicName) -> None:
        if self._wall.now_ms() < public.refused_until:
            until = f"{utc_datetime(public.refused_until):%Y-%m-%d %H:%M} UTC"
            raise UnavailableError(f"The certificate authority has asked to wait until {until}.")
        authority = await blocking.run(self._open_authority, public)
        try:
            if public.dns_update_url:
                certificate = await authority.issue_by_dns(public.name, public.dns_update_url)
            else:
                certificate = await authority.issue_by_tls(public.name, self._present_challenge)
        except UnavailableError:
            if authority.pause_s:
                refused_until = self._wall.now_ms() + authority.pause_s * 1000
                await self._save(replace(public, refused_until=refused_until))
            raise
        pem, expires_at = certificate
        context = await blocking.run(self._load_context, pem)
        now = self._wall.now_ms()
        if expires_at <= now:
            raise UnavailableError("The new certificate has expired; check this machine's clock.")
        await self._save(replace(public, pem=pem, issued_at=now, expires_at=expires_at))
        self._context = context
        log.info("trusted certificate issued", name=public.name)

    def _open_authority(self, public: PublicName) -> Authority:
        from aeorsync.remote import acme  # noqa: PLC0415  # slow to load

        key = _ACCOUNT_RECORD.read(self._store)
        if key is None:
            _ACCOUNT_RECORD.write(self._store, key := acme.new_private_key())
        return acme.Authority(public.directory, key)

    @contextlib.asynccontextmanager
    async def _present_challenge(self, pem: bytes) -> AsyncIterator[None]:
        context = await blocking.run(self._load_context, pem)
        context.set_alpn_protocols([_ACME_PROTOCOL])
        self._challenge = context
        try:
            yield
        finally:
            self._challenge = None

    async def _choose_context(self, connection: socket.socket) -> ssl.SSLContext:
        """Return the challenge for the authority, and the certificate for all others.

        Python's TLS callback cannot see which protocols a client asks for, so this peeks.
        """
        connection.settimeout(0)
        for _ in range(_PEEK_ATTEMPTS):
            if (challenge := self._challenge) is None:
                break
            with contextlib.suppress(OSError):
                hello = connection.recv(1 << 15, socket.MSG_PEEK)
                size = _TLS_HEADER_BYTES + int.from_bytes(hello[3:_TLS_HEADER_BYTES])
                if not hello or len(hello) >= size:
                    return challenge if _ACME_PROTOCOL.encode() in hello else self._context
            await asyncio.sleep(_PEEK_INTERVAL_S)
        return self._context

    def _load_context(self, pem: bytes) -> ssl.SSLContext:
        file, context = self._settings.data / "public.pem", ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        try:
            write_atomically(file, pem, mode=0o600)
            context.load_cert_chain(file)
            file.unlink()
        except OSError as error:
            raise UnavailableError(
                f"The certificate cannot be loaded from {file}: {error}."
            ) from error
        return context

    async def _listen(self) -> None:
        if not self._accepting:
            host, port = self._settings.host, self._settings.public_port
            listeners = await blocking.run(listen_at, host, port, "--public-port")
            self._accepting = [
                self._web.serve_tls(sock, self._choose_context) for sock in listeners
            ]

    async def _stop_listening(self) -> None:
        accepting, self._accepting = self._accepting, []
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._publish()
        for task in accepting:
            task.cancel()
        await asyncio.gather(*accepting, return_exceptions=True)

    def _publish(self) -> None:
        public = self._public
        is_served = public and self._accepting and self._wall.now_ms() < public.expires_at
        self._addresses.public_url = public.url if public and is_served else None

    async def _save(self, public: PublicName | None) -> None:
        if public is None:
            await blocking.run(_NAME_RECORD.remove, self._store)
        else:
            await blocking.run(_NAME_RECORD.write, self._store, public)
        self._public = public
