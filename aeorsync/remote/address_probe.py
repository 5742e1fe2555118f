"""Checks which node of a cluster answers at an address, with a TLS handshake and nothing else."""

import asyncio
import ssl
from typing import Final
from urllib.parse import urlsplit

from aeorsync.core.auth.serials import Serial, parse_serial
from aeorsync.errors import UnavailableError
from aeorsync.remote.trust import trust_cluster

PROBE_TIMEOUT_S: Final = 4.0
_HTTPS_PORT: Final = 443


async def probe_node_id(url: str, ca_certificate: str) -> int:
    """Return the id of the node at an ``https`` URL, given its cluster's CA certificate (PEM).

    Raises `UnavailableError` if nothing answers, or if the server is not a node of that cluster.
    """
    parts = urlsplit(url)
    try:
        async with asyncio.timeout(PROBE_TIMEOUT_S):
            _, writer = await asyncio.open_connection(
                parts.hostname, parts.port or _HTTPS_PORT, ssl=trust_cluster(ca_certificate)
            )
    except ssl.SSLError as error:
        raise UnavailableError(f"the server at {url} is not a node of this cluster") from error
    except (OSError, UnicodeError) as error:
        raise UnavailableError(f"{url} does not answer") from error
    try:
        serial = parse_serial(writer.get_extra_info("peercert")["serialNumber"])
    finally:
        writer.transport.abort()
    return Serial.from_int(serial).node_id
