"""Holds the addresses that this node determines itself, as opposed to those that root adds."""

import asyncio
from collections.abc import Iterable

from aeorsync.node.storage.records.node_metadata import PublishedAddress
from aeorsync.wire.addresses import (
    MAX_ADDRESSES,
    SOURCE_ADVERTISED,
    SOURCE_INTERFACE,
    SOURCE_MAPPING,
)


class OwnAddresses:
    """The current addresses of this node. Belongs to one event loop."""

    def __init__(
        self, advertised_url: str | None = None, *, has_cluster_certificate: bool = False
    ) -> None:
        self.advertised_url = advertised_url
        self.has_cluster_certificate = has_cluster_certificate  # whether it runs with --tls auto
        # The URL with a trusted certificate. It is for browsers, so devices do not learn it.
        self.public_url: str | None = None
        self.untrusted_proxy: str | None = None  # why a proxy's sign-in was last refused
        self._mapped_url: str | None = None
        self._interface_urls: tuple[str, ...] = ()
        self.changed = asyncio.Event()  # wakes `server.address_publisher`

    def set_mapped_url(self, url: str | None) -> None:
        """Publish the URL of the router's port mapping, or withdraw it with None."""
        if url != self._mapped_url:
            self._mapped_url = url
            self.changed.set()

    def set_interface_urls(self, urls: Iterable[str]) -> None:
        """Publish the URLs of the network interfaces, best first."""
        if (current := tuple(urls)) != self._interface_urls:
            self._interface_urls = current
            self.changed.set()

    @property
    def best_interface_url(self) -> str | None:
        """The interface URL that machines nearby most likely reach, or None if there is none."""
        return next(iter(self._interface_urls), None)

    def all(self) -> tuple[PublishedAddress, ...]:
        """Return the addresses. If there are too many, the last interfaces are left out."""
        found = (
            (self.advertised_url, SOURCE_ADVERTISED),
            (self._mapped_url, SOURCE_MAPPING),
            *((url, SOURCE_INTERFACE) for url in self._interface_urls),
        )
        return tuple(PublishedAddress(url, source) for url, source in found if url)[:MAX_ADDRESSES]
