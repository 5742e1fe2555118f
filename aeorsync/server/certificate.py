"""Keeps the certificate of a node with ``--tls auto``: makes it, stores it, shows it, renews it.

    DATA/node.pem    the node's key, its certificate and that of the authority; mode 0600

It is renewed when a third of its life is left, when the node has got a name or an address that is
not in it, and when the clock was set so that it is not valid. Open connections stay as they are. A
crash leaves the old file or the new one, and either will do.
"""

import asyncio
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from aeorsync.config.settings import Exit
from aeorsync.core.auth.certificates import KEY_SIZE, Authority, NodeCertificate
from aeorsync.errors import StartupError
from aeorsync.runtime import bridge, randomness
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.disk.durable import write_once
from aeorsync.runtime.log import get_logger

LOOK_S: Final = 60.0
"""Seconds between two looks at the clock and at the addresses of the machine."""

log = get_logger(__name__)


class OwnCertificate:
    """The certificate of this node. Belongs to one event loop."""

    def __init__(
        self,
        file: Path,
        authority: Authority,
        node_id: int,
        names: Callable[[], Iterable[str]],
        wall: WallClock,
        show: Callable[[int], None],
    ) -> None:
        """Prepare; `renew` makes the certificate.

        ``names`` returns the names and addresses at which others reach this node, and blocks.
        ``show`` gets the serial of each new certificate once it is in the file.
        """
        self._file = file
        self._authority = authority
        self._node_id = node_id
        self._names = names
        self._wall = wall
        self._show = show
        self._shown: NodeCertificate | None = None

    async def renew(self, revoked_until: int = 0) -> None:
        """Make a certificate, if there is none that will do.

        ``revoked_until`` is for a new key; see `Authority.issue`.

        Raises:
            StartupError: It cannot be stored.
        """
        fresh = await bridge.run(self._look, revoked_until)
        if fresh is self._shown:
            return
        self._shown = fresh
        self._show(int(fresh.serial))

    async def keep(self) -> None:
        """Renew the certificate whenever that is due; runs until cancelled."""
        while True:
            await asyncio.sleep(LOOK_S)
            try:
                await self.renew()
            except StartupError as error:
                log.warning("certificate not renewed; tries again", reason=error.message)

    def _look(self, revoked_until: int) -> NodeCertificate:
        """Return a certificate that will do: the present one, or one that was made now."""
        shown = self._shown or self._stored()
        now, names = datetime.fromtimestamp(self._wall.now_ms() / 1000, UTC), [*self._names()]
        if shown is None:
            secret = randomness.token_bytes(KEY_SIZE)
            fresh = self._authority.issue(secret, self._node_id, names, now, revoked_until)
        elif shown.is_due(now) or not shown.has(names):
            fresh = self._authority.renew(shown, names, now)
        else:
            return shown
        try:
            write_once(self._file, fresh.pem, mode=0o600)
        except OSError as error:
            text = f"the certificate cannot be written to {self._file}: {error.strerror}"
            raise StartupError(text, Exit.DATA_UNUSABLE) from error
        log.info("certificate made", valid_until=f"{fresh.valid_until:%Y-%m-%d}")
        return fresh

    def _stored(self) -> NodeCertificate | None:
        """Return the certificate of an earlier run; None if it is not this node's any more."""
        try:
            stored = self._authority.read(self._file.read_bytes())
        except (OSError, ValueError):
            return None
        return stored if stored.serial.node_id == self._node_id else None
