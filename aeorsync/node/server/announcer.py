"""Announces this node on the local network with multicast DNS; see `remote.discovery`.

The announcement has the node's id, port and IP addresses, and the start of the fingerprint of its
CA. A TLS handshake with the node reveals the same. It also has the fingerprints of the cluster's
former signing keys, which earlier handshakes revealed. Host and node names are not announced.
"""

import asyncio
from collections.abc import Iterable, Sequence
from importlib import import_module

from aeorsync.node.server.interfaces import InterfaceAddress
from aeorsync.remote.discovery import (
    FINGERPRINT_DIGITS,
    FINGERPRINT_PROPERTY,
    FORMER_NAMES_PROPERTY,
    SERVICE_TYPE,
)
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger

_RETRY_S = 60.0

log = get_logger(__name__)


class Announcer:
    """Answers discovery queries for one node. Belongs to one event loop."""

    def __init__(
        self, node_id: int, port: int, fingerprint: str, former_names: Sequence[str] = ()
    ) -> None:
        self._name = f"aeorsync-{node_id}"
        self._port = port
        self._properties = {FINGERPRINT_PROPERTY: fingerprint[:FINGERPRINT_DIGITS].encode()}
        if former_names:
            self._properties[FORMER_NAMES_PROPERTY] = ",".join(former_names).encode()
        self._addresses: tuple[InterfaceAddress, ...] = ()
        self._changed = asyncio.Event()

    def set_addresses(self, addresses: Iterable[InterfaceAddress]) -> None:
        """Set the node's interface addresses. Those of VPNs are not announced."""
        if (local := tuple(one for one in addresses if not one.is_vpn)) != self._addresses:
            self._addresses = local
            self._changed.set()

    async def run(self) -> None:
        """Announce the current addresses; runs until cancelled."""
        has_warned = False
        while True:
            self._changed.clear()
            try:
                await self._announce_until_changed()
                has_warned = False
            except OSError as error:
                if not has_warned:
                    log.warning(
                        "cannot announce this node on the local network, so devices will not find "
                        "it at a new address; to stop trying, use --announce off",
                        reason=str(error),
                    )
                has_warned = True
                await asyncio.sleep(_RETRY_S)

    async def _announce_until_changed(self) -> None:
        """Run a responder. Its sockets are bound to the addresses, so a change needs a new one."""
        hosts = [one.ip for one in self._addresses]
        interfaces = [str(ip) for ip in hosts if ip.version == 4]  # noqa: PLR2004
        if not interfaces:
            await self._changed.wait()
            return
        # Loaded in a thread, because it is slow and requests are being served.
        await blocking.run(import_module, "zeroconf.asyncio")
        from zeroconf import IPVersion, ServiceInfo  # noqa: PLC0415
        from zeroconf.asyncio import AsyncZeroconf  # noqa: PLC0415

        service = ServiceInfo(
            SERVICE_TYPE,
            f"{self._name}.{SERVICE_TYPE}",
            port=self._port,
            properties=self._properties,
            server=f"{self._name}.local.",
            addresses=[ip.packed for ip in hosts],
        )
        async with AsyncZeroconf(interfaces, ip_version=IPVersion.V4Only) as zeroconf:
            # The name is unique, so there is no need to probe for conflicts.
            await (await zeroconf.async_register_service(service, cooperating_responders=True))
            await self._changed.wait()
            # Send no goodbye: the old address may be gone, and the service continues.
            zeroconf.zeroconf.registry.async_remove(service)
