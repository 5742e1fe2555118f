"""The device's side of ``aeorsync addresses``: the cached list, and ``addresses try``."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final, cast

import msgspec
from msgspec.structs import replace

from aeorsync.cli.commands import UsageError
from aeorsync.config.requests import JsonResponse, error_text
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.errors import AeorError, UntrustedError
from aeorsync.wire.addresses import AddressList, ClusterAddress

if TYPE_CHECKING:
    from aeorsync.remote.address_cache import AddressCache, KnownAddresses
    from aeorsync.remote.admin import JsonOf

SOURCE_TRIED: Final = "tried"
"""The source of an address that only this device knows, from ``addresses try`` or ``accept``."""


def cached_address_list(node: TargetNode) -> JsonOf[AddressList] | None:
    """Return the addresses that this device has learned, or None if it knows none."""
    cache = _cache_of(node)
    if cache is None:
        return None
    known = cache.read()
    published = known.published or AddressList([], [], 0)
    listed = {one.url for one in published.items}
    items = [*published.items, *_describe(known, (u for u in known.tried if u not in listed))]
    if not items:
        return None
    reply: JsonResponse = msgspec.to_builtins(replace(published, items=items))
    return cast("JsonOf[AddressList]", {**reply, "cached": True})


def verify_and_remember(node: TargetNode, url: str) -> JsonResponse:
    """Store an address if a node of the login's cluster responds there, and describe it.

    Raises:
        CommandError: The address was not stored.
    """
    import asyncio  # noqa: PLC0415  # slow to load

    cache = _cache_of(node)
    if cache is None:
        raise UsageError(
            f"the login for {node.url} does not use a cluster's own certificate authority, so "
            "another address cannot be verified. Nothing was stored. Select another login with "
            f"--profile, or log in at the new address: aeorsync login {url}"
        )
    try:
        found = asyncio.run(_contact(node, url))
    except AeorError as error:
        reason = error.message
        if isinstance(error, UntrustedError) and error.is_unknown_ca:
            reason = f"{url} is not a node of your cluster, so nothing was sent to it"
        raise CommandError(
            f"{reason}. The address was not stored", Exit.NODE_UNREACHABLE
        ) from error
    node_id = found.routes[url].named_node
    try:
        cache.remember(url, node_id)
        if published := found.published:
            cache.update(lambda old: replace(old, published=published))
    except OSError as error:
        raise CommandError(f"cannot store the address: {error_text(error)}") from error
    reply: JsonResponse = msgspec.to_builtins(_describe(cache.read(), [url])[0])
    return reply


async def _contact(node: TargetNode, url: str) -> KnownAddresses:
    """Return what the node at exactly this URL knows."""
    from aeorsync.client.call import connect  # noqa: PLC0415  # loads HTTP
    from aeorsync.remote.address_cache import Roaming  # noqa: PLC0415
    from aeorsync.remote.messages import CALL_TIMEOUT_S  # noqa: PLC0415

    connection = connect(url, node.key, node.cluster_ca, Roaming(nodes="named"))
    try:
        await connection.look("/system/health", deadline_s=CALL_TIMEOUT_S)
        return connection.known_addresses
    finally:
        await connection.close()


def _describe(known: KnownAddresses, urls: Iterable[str]) -> list[ClusterAddress]:
    nodes = {one.node_id: one for one in known.published.nodes} if known.published else {}
    found = []
    for url in urls:
        node_id = known.tried.get(url) or 0
        name, role = (one.name, one.role) if (one := nodes.get(node_id)) else ("?", "unknown")
        found.append(ClusterAddress(url, node_id, name, SOURCE_TRIED, role))
    return found


def _cache_of(node: TargetNode) -> AddressCache | None:
    # Imported here because help and usage errors must not load `remote`.
    from aeorsync.remote.address_cache import cluster_cache  # noqa: PLC0415

    if node.cluster_ca is None:
        return None
    return cluster_cache(app_directory("XDG_STATE_HOME"), node.cluster_ca)
