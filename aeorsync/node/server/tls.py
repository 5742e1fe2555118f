"""Configures the certificate that a node presents, and the certificates that it trusts."""

import ssl
from collections.abc import Iterator
from functools import cached_property
from typing import TYPE_CHECKING

from aeorsync.config.settings import Settings
from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.core.auth.serials import Serial
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import RevokedError
from aeorsync.node.cluster.members.roster import Roster
from aeorsync.node.server.addresses import own_host_names
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.remote.trust import MemberTrust, load_trust, system_trust
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger

if TYPE_CHECKING:
    from aeorsync.node.server.certificate import OwnCertificate

log = get_logger(__name__)


class NodeTls:
    """The TLS state of one running node. Belongs to its event loop."""

    def __init__(
        self, settings: Settings, key: SigningKey, context: ssl.SSLContext | None
    ) -> None:
        """Initialize the state. ``context`` is the web server's TLS context.

        `start` issues the certificate.
        """
        self._settings = settings
        self._key = key
        self._context = context
        self._own_certificate: OwnCertificate | None = None
        # Host names by which callers reached the node. The next certificate includes them.
        self.requested_hosts: set[str] = set()
        self._roster: Roster | None = None

    async def start(self, roster: Roster, port: int, wall: WallClock) -> None:
        """Issue and install this node's certificate, if it manages its own."""
        self._roster = roster
        if self._context is None or not self._settings.tls:
            return
        authority = await blocking.run(get_cluster_ca, self._key)

        def called() -> Iterator[str]:
            yield from own_host_names(self._settings, port)
            yield from tuple(self.requested_hosts)

        # Imported late because it is slow to load, like the CA module.
        from aeorsync.node.server.certificate import OwnCertificate  # noqa: PLC0415

        file = DataFolder(self._settings.data).certificate_path
        self._own_certificate = OwnCertificate(
            file, authority, roster.node_id, called, wall, self._install_certificate
        )
        await self._own_certificate.renew(
            await blocking.run(roster.revocations.revoked_until, roster.node_id)
        )

    def _install_certificate(self, serial: int) -> None:
        """Present the stored certificate on all new connections.

        Runs in the event loop, because a handshake between loading the certificate and the key
        would fail.
        """
        if self._context is not None:
            self._context.load_cert_chain(DataFolder(self._settings.data).certificate_path)
        try:
            self._reject_revoked(serial)
        except RevokedError as error:
            log.warning("this node's certificate has been revoked", reason=error.message)

    @property
    def fingerprint(self) -> str | None:
        """The fingerprint of the cluster's CA, if that signed this node's certificate."""
        if not self._settings.tls:
            return None
        return get_cluster_ca(self._key).fingerprint

    async def renew_periodically(self) -> None:
        """Renew the certificate of this node whenever that is due; runs until cancelled."""
        if self._own_certificate is not None:
            await self._own_certificate.renew_periodically()

    def trust(self) -> MemberTrust:
        """Return the trust policy for peer certificates, which is created on first use."""
        return self._build_member_trust

    @cached_property
    def _build_member_trust(self) -> MemberTrust:
        given = self._settings.cluster_ca
        others = system_trust() if given is None else load_trust(given)
        return MemberTrust(get_cluster_ca(self._key).certificate, others, self._reject_revoked)

    def _reject_revoked(self, serial: int) -> None:
        if self._roster is not None:
            self._roster.revocations.reject_if_revoked(Serial.from_int(serial).node_id, serial)
