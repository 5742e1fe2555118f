"""Issues, stores, serves and renews the certificate of a node with ``--tls auto``.

    DATA/node.pem    the node's key, its certificate and the CA certificate; mode 0600

The certificate is renewed when a third of its lifetime is left, when the node has a name or
address that it does not cover, and when a clock change has made it invalid. Open connections are
not affected. A crash leaves either the old file or the new one, and both are usable.
"""

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from aeorsync.config.settings import Exit
from aeorsync.core.auth.certificates import KEY_SIZE, CertificateAuthority, NodeCertificate
from aeorsync.core.times import utc_datetime
from aeorsync.errors import StartupError
from aeorsync.runtime import blocking, randomness, state_files
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.durable import write_atomically
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.state_files import StateFileError

RENEWAL_CHECK_INTERVAL_S: Final = 60.0
"""Seconds between checks of the clock and the machine's addresses."""

log = get_logger(__name__)


class OwnCertificate:
    """The certificate of this node. Belongs to one event loop."""

    def __init__(
        self,
        file: Path,
        authority: CertificateAuthority,
        node_id: int,
        names: Callable[[], Iterable[str]],
        wall: WallClock,
        install: Callable[[int], None],
    ) -> None:
        """Initialize the state. `renew` issues the first certificate.

        ``names`` is a blocking function that returns the names and addresses of this node.
        ``install`` is called with the serial of each new certificate after the file is written.
        """
        self._file = file
        self._ca = authority
        self._node_id = node_id
        self._names = names
        self._wall = wall
        self._install = install
        self._current: NodeCertificate | None = None

    async def renew(self, revoked_until: int = 0) -> None:
        """Issue a certificate unless the current one is usable.

        ``revoked_until`` applies to a new key; see `CertificateAuthority.issue`.

        Raises:
            StartupError: The certificate cannot be stored.
        """
        certificate = await blocking.run(self._usable_certificate, revoked_until)
        if certificate is self._current:
            return
        self._current = certificate
        self._install(int(certificate.serial))

    async def renew_periodically(self) -> None:
        """Renew the certificate whenever that is due; runs until cancelled."""
        while True:
            await asyncio.sleep(RENEWAL_CHECK_INTERVAL_S)
            try:
                await self.renew()
            except StartupError as error:
                log.warning("certificate could not be renewed; will retry", reason=error.message)

    def _usable_certificate(self, revoked_until: int) -> NodeCertificate:
        """Return the current certificate if it is usable, or else a newly issued one."""
        current = self._current or self._load_certificate()
        now, names = utc_datetime(self._wall.now_ms()), [*self._names()]
        if current is None:
            secret = randomness.token_bytes(KEY_SIZE)
            certificate = self._ca.issue(secret, self._node_id, names, now, revoked_until)
        elif current.needs_renewal(now) or not current.covers_names(names):
            certificate = self._ca.renew(current, names, now)
        else:
            return current
        try:
            write_atomically(self._file, certificate.pem, mode=0o600)
        except OSError as error:
            text = f"the certificate cannot be written to {self._file}: {error.strerror}"
            raise StartupError(text, Exit.DATA_UNUSABLE) from error
        log.info("certificate issued", valid_until=f"{certificate.valid_until:%Y-%m-%d}")
        return certificate

    def _load_certificate(self) -> NodeCertificate | None:
        """Return the stored certificate, or None if it is missing or not this node's."""
        try:
            stored = state_files.read(self._file, self._ca.load_certificate)
        except StateFileError:  # the node issues itself a new one
            return None
        return stored if stored and stored.serial.node_id == self._node_id else None
