"""Stores the addresses of a cluster that this user's commands have learned.

    $XDG_STATE_HOME/aeorsync/addresses/<fingerprint of the cluster's CA>.json

After a key rotation, a stored login keeps the name that it had (`remote.authority_file`).
Every address is only a candidate for a TLS handshake, so the file holds nothing that must be
trusted or kept. A missing or damaged file counts as empty, and is written again.
"""

import logging
import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, Literal
from urllib.parse import urlsplit

import msgspec
from msgspec.structs import replace

from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.core.internal_files import ADDRESS_CACHE_LOCK
from aeorsync.core.regexes import lazy_regex
from aeorsync.errors import DECODE_ERRORS, BadRequestError
from aeorsync.runtime import durable, state_files
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import locks
from aeorsync.wire.addresses import AddressList
from aeorsync.wire.limits import MIB

MAX_LIST_SIZE: Final = MIB
"""Maximum size of an address list in bytes."""
NodeChoice = Literal["any", "one", "named", "named_first"]
"""See `Roaming`."""
_MAX_REMEMBERED: Final = 16
_MAX_PORT: Final = 65535
_URL: Final = lazy_regex(
    r"https://(?:[A-Za-z0-9_](?:[\w-]{0,62})(?:\.[\w-]{1,63}){0,8}\.?|\[[0-9A-Fa-f:.]{2,45}\])"
    r"(?::(?P<port>\d{1,5}))?",
    re.ASCII,
)

# Not structlog, which is slow to load and prints to standard output unless it is set up.
_log: Final = logging.getLogger(__name__)


class Roaming(msgspec.Struct, frozen=True, kw_only=True):
    """Lets a client use all addresses of its cluster when its URL does not respond.

    This requires an ``https`` URL, and the cluster's own CA as the only trusted one.

    Attributes:
        state: The directory under which learned addresses are stored. With None, they are
            remembered only until the client is closed.
        discovery: Whether to search the local network for nodes with multicast DNS.
        nodes: With ``any``, the client moves to another node whenever its node fails. With
            ``one``, it selects a node once, and then uses only that node. With ``named``, it
            uses only the node that the URL leads to, at any of its addresses. ``named_first`` is
            like ``one``, but selects that node whenever it responds.
        may_restart: With ``one``, raise `NodeChangedError` when the node fails and another is
            available, so that the caller can start again with a new client.
    """

    state: Path | None = None
    discovery: bool = False
    nodes: NodeChoice = "any"
    may_restart: bool = False


class Route(msgspec.Struct, frozen=True):
    """The way to the cluster for the URL of a login or a synced folder.

    Attributes:
        named_node: The node that last responded at that URL itself, or None.
        last_url: The address that was used last, or None.
        last_node: The node that was used last, or None.
    """

    named_node: int | None = None
    last_url: str | None = None
    last_node: int | None = None


class KnownAddresses(msgspec.Struct, frozen=True):
    """The content of a cache file.

    Attributes:
        published: The latest response to ``GET /addresses``, or None.
        routes: The route for each URL of a login or a synced folder.
        tried: The URLs that the user supplied, with their node if it is known.
    """

    published: AddressList | None = None
    routes: dict[str, Route] = {}
    tried: dict[str, int | None] = {}

    @property
    def nodes_by_url(self) -> dict[str, int | None]:
        """All known URLs with their nodes, those that the user supplied first."""
        found = dict(reversed(self.tried.items()))
        for url, route in self.routes.items():
            if route.named_node is not None:
                found[url] = route.named_node
            if route.last_url is not None:
                found[route.last_url] = route.last_node
        if self.published is not None:
            found |= {one.url: one.node_id for one in self.published.items}
        return found

    @property
    def urls(self) -> list[str]:
        """All known URLs."""
        return list(self.nodes_by_url | self.routes)

    def with_route(self, url: str, route: Route) -> KnownAddresses:
        """Return a copy with the route for a URL."""
        return replace(self, routes=_with_newest(self.routes, url, route))


class AddressCache:
    """The cache file of one cluster. All methods block."""

    def __init__(self, state: Path, name: str) -> None:
        """Locate the file in aeorsync's state directory."""
        self.file = state / "addresses" / f"{name}.json"

    def read(self) -> KnownAddresses:
        """Return the stored addresses."""
        try:
            known = state_files.read(self.file, parse_cache_file, max_bytes=2 * MAX_LIST_SIZE)
        except StateFileError as error:
            _log.info("ignoring the address cache: %s", error.message)
            return KnownAddresses()
        return KnownAddresses() if known is None else known

    def update(self, change: Callable[[KnownAddresses], KnownAddresses]) -> None:
        """Apply a change, keeping concurrent changes of other processes. Raises OSError."""
        known = self.read()
        if change(known) == known:
            return
        for folder in (self.file.parent.parent, self.file.parent):
            durable.make_folders(folder, mode=0o700)
        lock = locks.open_lock_file(self.file.parent / ADDRESS_CACHE_LOCK)
        try:
            locks.lock(lock)
            durable.write_atomically(self.file, msgspec.json.encode(change(self.read())))
        finally:
            locks.unlock(lock)  # a forked child may share the descriptor
            os.close(lock)

    def remember(self, url: str, node_id: int | None = None) -> None:
        """Store a URL that the user supplied and the cluster's CA has verified. Raises OSError."""
        self.update(lambda known: replace(known, tried=_with_newest(known.tried, url, node_id)))


def cluster_fingerprint(ca_file: Path | None) -> str | None:
    """Return the fingerprint of the CA in a file, or None unless it is exactly one cluster CA.

    Raises StartupError if the file cannot be loaded.
    """
    # Imported here because OpenSSL takes long to load.
    from aeorsync.remote.trust import load_trust, pinned_authority  # noqa: PLC0415

    certificate = None if ca_file is None else pinned_authority(load_trust(ca_file))
    return None if certificate is None else fingerprint(certificate)


def cluster_cache(state: Path, ca_file: Path | None) -> AddressCache | None:
    """Return the cache of the cluster whose CA is in a file. See `cluster_fingerprint`."""
    from aeorsync.remote.authority_file import (  # noqa: PLC0415  # loads OpenSSL
        AuthorityFile,
        load_client_trust,
    )

    trust = None if ca_file is None else load_client_trust(ca_file)
    return AddressCache(state, trust.cache_name) if isinstance(trust, AuthorityFile) else None


def parse_cache_file(content: bytes) -> KnownAddresses:
    """Decode a cache file. Raises BadRequestError if it is damaged."""
    try:
        known = msgspec.json.decode(content, type=KnownAddresses)
        for url in known.urls:
            urlsplit(url)
    except DECODE_ERRORS as error:
        raise BadRequestError("the address cache is damaged") from error
    return known


def parse_address_list(body: bytes) -> AddressList:
    """Decode a response to ``GET /addresses``, omitting all but well-formed ``https`` URLs.

    Raises BadRequestError if the response is malformed or too large.
    """
    if len(body) > MAX_LIST_SIZE:
        raise BadRequestError("the address list is too large")
    try:
        published = msgspec.json.decode(body, type=AddressList)
    except DECODE_ERRORS as error:
        raise BadRequestError("the address list is malformed") from error
    usable = [one for one in published.items if _is_https_origin(one.url)]
    if len(usable) < len(published.items):
        _log.info("ignoring %d unusable addresses", len(published.items) - len(usable))
    return replace(published, items=usable)


def _is_https_origin(url: str) -> bool:
    try:
        urlsplit(url)  # validates an IPv6 address
    except ValueError:
        return False
    found = _URL.fullmatch(url)
    return found is not None and 0 < int(found["port"] or 1) <= _MAX_PORT


def _with_newest[T](items: Mapping[str, T], url: str, value: T) -> dict[str, T]:
    """Return the items with a new last one, dropping the oldest if there are too many."""
    others = [(key, one) for key, one in items.items() if key != url]
    return dict([*others, (url, value)][-_MAX_REMEMBERED:])
