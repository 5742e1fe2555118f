"""Finds the nodes of a cluster on the local network with multicast DNS.

A node announces `SERVICE_TYPE`, with the start of its CA's fingerprint in the TXT record
(`server.announcer`). The record also has the cluster's former names, so that a device that missed
a key rotation finds the node. Anyone on the network can send such an answer, so the results are
only candidates for a TLS handshake. Clients query, and never announce anything.

Two queries are sent on each interface. One asks for multicast answers, because a firewall such as
ufw admits only those. The other asks for unicast answers, which need neither the mDNS port nor a
network that delivers multicast in both directions.
"""

import asyncio
import logging
from collections.abc import Iterable, Sequence
from contextlib import AsyncExitStack
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from aeorsync.core.addresses import replace_host
from aeorsync.errors import BadRequestError
from aeorsync.runtime.concurrency.task_group import time_limit
from aeorsync.system import network

if TYPE_CHECKING:
    from zeroconf import Zeroconf
    from zeroconf.asyncio import AsyncZeroconf

SERVICE_TYPE: Final = "_aeorsync._tcp.local."
FINGERPRINT_PROPERTY: Final = b"ca"
FINGERPRINT_DIGITS: Final = 16
FORMER_NAMES_PROPERTY: Final = b"formerly"
MAX_RESULTS: Final = 8
_MAX_SERVICES: Final = 64
"""Maximum number of announced services that one query examines."""
_LATE_ANSWERS_S: Final = 0.3
"""How long to wait for further nodes after the first result."""
_MAX_PORT: Final = 65535

# Commands do not set up `runtime.log`, which would then write to standard output.
log = logging.getLogger(__name__)


async def discover_nodes(
    fingerprint: str, timeout_s: float = 2.0, *, cluster_name: str | None = None
) -> list[str]:
    """Return at most `MAX_RESULTS` unverified ``https`` URLs for the CA with this fingerprint.

    The list includes nodes that formerly had ``cluster_name``. It is empty if no node answers in
    time, or if there is no network. Callers must respect `config.switches.is_discovery_enabled`.
    """
    # Imported late because it is slow to load, and most commands never need it.
    from zeroconf import Error, IPVersion  # noqa: PLC0415
    from zeroconf.asyncio import AsyncZeroconf  # noqa: PLC0415

    if not (interfaces := _list_query_addresses()):
        return []
    async with AsyncExitStack() as stack:
        queriers = []
        for unicast in (True,) if network.listening_opens_prompt() else (True, False):
            try:
                querier = AsyncZeroconf(interfaces, unicast=unicast, ip_version=IPVersion.V4Only)
                queriers.append(await stack.enter_async_context(querier))
            except (OSError, Error) as error:
                log.debug("the local network cannot be searched for nodes: %s", error)
        if not queriers:
            return []
        return await _collect_urls(queriers, fingerprint, cluster_name, timeout_s)


def _list_query_addresses() -> list[str]:
    """Return one IPv4 address of each interface that may lead to a local network."""
    import ifaddr  # noqa: PLC0415

    try:
        adapters = ifaddr.get_adapters()
    except OSError:  # this needs AF_NETLINK, which the unit of the sync service forbids
        return [str(address) for address in network.find_routed_addresses()]
    addresses = []
    for adapter in adapters:
        status = network.interface_status(adapter.name, adapter.index)
        hosts = [entry.ip for entry in adapter.ips if isinstance(entry.ip, str)]
        if status.is_running and not status.is_tunnel:
            addresses += [host for host in hosts if not ip_address(host).is_loopback][:1]
    return addresses


async def _collect_urls(
    queriers: Sequence[AsyncZeroconf],
    fingerprint: str,
    cluster_name: str | None,
    timeout_s: float,
) -> list[str]:
    """Browse for services, and resolve them concurrently so that a silent one delays nothing."""
    from zeroconf import BadTypeInNameException, DNSQuestionType  # noqa: PLC0415
    from zeroconf.asyncio import AsyncServiceBrowser, AsyncServiceInfo  # noqa: PLC0415

    urls: dict[str, None] = {}
    lookups: dict[str, asyncio.Task[None]] = {}
    has_result = asyncio.Event()

    def question_type(zeroconf: Zeroconf) -> DNSQuestionType:
        return DNSQuestionType.QU if zeroconf.unicast else DNSQuestionType.QM

    async def resolve(zeroconf: Zeroconf, name: str) -> None:
        try:
            info = AsyncServiceInfo(SERVICE_TYPE, name)
            if await info.async_request(zeroconf, timeout_s * 1000, question_type(zeroconf)):
                announced = info.properties.get(FINGERPRINT_PROPERTY)
                former_names = info.properties.get(FORMER_NAMES_PROPERTY) or b""
                if cluster_name and cluster_name.encode() in former_names.split(b","):
                    announced = fingerprint[:FINGERPRINT_DIGITS].encode()
                found = parse_answer(fingerprint, announced, info.parsed_addresses(), info.port)
                urls.update(dict.fromkeys(found))
        except (BadRequestError, BadTypeInNameException) as error:
            log.warning("ignoring a malformed discovery answer: %.200a", str(error))
        if urls:
            has_result.set()

    def on_service(zeroconf: Zeroconf, name: str, **_: object) -> None:
        if name not in lookups and len(lookups) < _MAX_SERVICES:
            lookups[name] = asyncio.create_task(resolve(zeroconf, name))

    browsers = [
        AsyncServiceBrowser(
            querier.zeroconf,
            SERVICE_TYPE,
            [on_service],
            question_type=question_type(querier.zeroconf),
        )
        for querier in queriers
    ]
    try:
        async with time_limit(timeout_s):
            await has_result.wait()
            await asyncio.sleep(_LATE_ANSWERS_S)
    finally:
        for browser in browsers:
            await browser.async_cancel()
        for lookup in lookups.values():
            lookup.cancel()
        await asyncio.gather(*lookups.values(), return_exceptions=True)
    return list(urls)[:MAX_RESULTS]


def parse_answer(
    fingerprint: str, announced: bytes | None, hosts: Iterable[str], port: int | None
) -> list[str]:
    """Return the URLs in a discovery answer, or none if it is for another cluster.

    Raises `BadRequestError` if the answer is malformed.
    """
    if announced is None or len(announced) != FINGERPRINT_DIGITS:
        raise BadRequestError("it has no valid fingerprint")
    if announced != fingerprint[:FINGERPRINT_DIGITS].encode():
        return []
    if port is None or not 0 < port <= _MAX_PORT:
        raise BadRequestError("it has no valid port")
    urls = [replace_host(f"https://:{port}", host) for host in hosts if _is_remote_host(host)]
    if not urls:
        raise BadRequestError("it has no usable IP address")
    return urls[:MAX_RESULTS]


def _is_remote_host(text: str) -> bool:
    """Whether a text is an IP address that a node could have published."""
    try:
        host = ip_address(text)
    except ValueError:
        return False
    is_special = host.is_loopback or host.is_link_local or host.is_multicast or host.is_reserved
    is_ipv4_mapped = getattr(host, "ipv4_mapped", None) is not None
    return not (is_special or host.is_unspecified or is_ipv4_mapped or "%" in text)
