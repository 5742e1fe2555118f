"""Reloads the settings and certificates of a running node on SIGHUP.

    settings unchanged          the node reloads its certificate files
    settings or `cluster_ca`    the node restarts within the same process; clients that connect
    changed                     meanwhile wait, or get the 503 of a starting node
    an invalid setting          is logged, and the node keeps its current settings

The node also restarts in this way to join another cluster. Log rotation programs send the signal
every night, and a closing terminal sends it too.
"""

import asyncio
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from aeorsync.config.settings import Exit, Settings
from aeorsync.errors import StartupError
from aeorsync.remote.trust import load_trust
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger

type SettingsReader = Callable[[], Settings]
_RESTART_ONLY_SETTINGS: Final = ("data", "host", "port")

log = get_logger(__name__)


class Reloader:
    """Compares the running settings with those in the configuration files."""

    def __init__(
        self, settings: Settings, reread: SettingsReader, tls_context: ssl.SSLContext | None
    ) -> None:
        """Record the current settings. ``tls_context`` is None without TLS."""
        self.reload_requested = asyncio.Event()
        self._settings = replace(settings, merge=False)
        self._reread = reread
        self._tls_context = tls_context
        self._cluster_ca_pem = _read_file_or_empty(settings.cluster_ca)
        self._must_restart = False

    def restart(self) -> None:
        """Request a restart, even if the settings have not changed."""
        self._must_restart = True
        self.reload_requested.set()

    async def next_settings(self) -> Settings:
        """Wait for a reload that requires a restart, and return the settings to use."""
        while True:
            await self.reload_requested.wait()
            self.reload_requested.clear()
            try:
                settings = await blocking.run(self._reload)
            except StartupError as error:
                log.warning(
                    "new settings rejected; the current settings remain in effect",
                    reason=error.message,
                )
            else:
                if settings is not None:
                    return settings
                log.info("settings reloaded")
            if self._must_restart:
                return self._settings

    def _reload(self) -> Settings | None:
        """Read the settings, load the certificate, and return the settings if they changed.

        Blocking.

        Raises:
            StartupError: The settings or the certificate cannot be used.
        """
        old, new = self._settings, self._reread()
        fixed = {name: getattr(old, name) for name in _RESTART_ONLY_SETTINGS}
        if any(getattr(new, name) != value for name, value in fixed.items()):
            log.warning("changing the data folder, host or port requires a restart")
            new = replace(new, **fixed)
        if new.cluster_ca is not None:
            load_trust(new.cluster_ca)
        if new.tls_cert is not None:
            new_context = _load_tls_context(new.tls_cert, new.tls_key)
            if self._tls_context is not None:
                _switch_certificate(self._tls_context, new_context)
        is_same = new == old and _read_file_or_empty(new.cluster_ca) == self._cluster_ca_pem
        return None if is_same else new


def _load_tls_context(cert: Path, key: Path | None) -> ssl.SSLContext:
    new_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        new_context.load_cert_chain(cert, key)
    except (OSError, ssl.SSLError) as error:
        text = f"the TLS certificate {cert} cannot be used: {error}"
        raise StartupError(text, Exit.TLS) from error
    return new_context


def _switch_certificate(tls_context: ssl.SSLContext, new_context: ssl.SSLContext) -> None:
    """Use another certificate for new connections.

    Loading it into the active context would install the certificate before its key, and a
    handshake in between would fail.
    """

    def answer(connection: ssl.SSLObject, _name: str | None, _context: ssl.SSLContext) -> None:
        connection.context = new_context

    tls_context.sni_callback = answer


def _read_file_or_empty(path: Path | None) -> bytes:
    try:
        return b"" if path is None else path.read_bytes()
    except OSError:
        return b""  # `load_trust` reports it
