"""Keeps this node's published addresses current, and tells clients when the list changes.

    interfaces, polled ─┬─> `OwnAddresses` ──> node metadata ──> other nodes
    port mapping ───────┘        │                                   │
                                 └──> ``addresses`` event <── changed records

A node without peers writes no metadata record, so a change of address costs it no commit.
"""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from aeorsync.config.settings import Settings
from aeorsync.core.addresses import replace_host
from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.node.api.address_list import build_address_list
from aeorsync.node.api.operations.jobs import publish_event
from aeorsync.node.api.state.node import Node
from aeorsync.node.server.announcer import Announcer
from aeorsync.node.server.interfaces import (
    IPAddress,
    list_interface_addresses,
    resolve_listen_host,
)
from aeorsync.node.storage.records.added_addresses import ADDED_ADDRESSES
from aeorsync.node.storage.records.members import MEMBERS
from aeorsync.node.storage.records.node_metadata import NODES
from aeorsync.node.storage.records.revocations import REVOCATIONS
from aeorsync.node.storage.records.roles import ROLES
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.supervisor import Supervisor
from aeorsync.wire.addresses import ADDRESSES_EVENT

INTERFACE_POLL_S: Final = 2.0
"""Seconds between checks of the interfaces. Devices must resume within 15 s of a change."""


async def start_publishing_addresses(
    node: Node, settings: Settings, port: int, supervisor: Supervisor
) -> None:
    """Determine this node's addresses, and start the tasks that follow and announce them."""
    listening = await blocking.run(resolve_listen_host, settings.host)
    if not all(ip.is_loopback for ip in listening):
        announcer = None
        if settings.tls and settings.announce:
            authority = await blocking.run(get_cluster_ca, node.signing_key)
            announcer = Announcer(
                node.member.node_id, port, authority.fingerprint, node.previous_fingerprints
            )
            supervisor.start("announcer", announcer.run)
        base_url = f"{settings.scheme}://:{port}"
        watcher = _InterfaceWatcher(node, listening, base_url, announcer)
        await watcher.check()
        supervisor.start("interfaces", watcher.run)
    _update_metadata(node)  # before the first exchange with a peer writes the record
    publisher = AddressPublisher(node)
    supervisor.start("address events", publisher.run)


class _InterfaceWatcher:
    """Passes the interface addresses on whenever they change."""

    def __init__(
        self,
        node: Node,
        listening: frozenset[IPAddress],
        base_url: str,
        announcer: Announcer | None,
    ) -> None:
        self._own = node.own_addresses
        self._listening = listening
        self._url_of = partial(replace_host, base_url)
        self._announcer = announcer

    async def check(self) -> None:
        """Read the interface addresses once."""
        addresses = await blocking.run(list_interface_addresses, self._listening)
        self._own.set_interface_urls(self._url_of(str(one.ip)) for one in addresses)
        if self._announcer is not None:
            self._announcer.set_addresses(addresses)

    async def run(self) -> None:
        """Poll the interfaces; runs until cancelled."""
        while True:
            await asyncio.sleep(INTERFACE_POLL_S)
            await self.check()


class AddressPublisher:
    """Reports changes of the cluster's addresses to peers and clients."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._loop = asyncio.get_running_loop()
        node.repository.watch_records(
            self._on_records_changed, ADDED_ADDRESSES, MEMBERS, NODES, REVOCATIONS, ROLES
        )

    async def run(self) -> None:
        """Send an event for each change of the address list; runs until cancelled."""
        node, changed = self._node, self._node.own_addresses.changed
        known = await build_address_list(node)
        while True:
            await changed.wait()
            changed.clear()
            _update_metadata(node)
            if (current := await build_address_list(node)) != known:
                known = current
                publish_event(node, ADDRESSES_EVENT, {})  # wakes the streams

    def _on_records_changed(self, _: object) -> None:
        with suppress(RuntimeError):  # the event loop is closed
            self._loop.call_soon_threadsafe(self._node.own_addresses.changed.set)


def _update_metadata(node: Node) -> None:
    """Put the node's addresses into its metadata, which `cluster.connections.mesh` writes."""
    roster, addresses = node.member.roster, node.own_addresses.all()
    if roster.facts.own is not None and roster.facts.own.published != addresses:
        roster.facts.update_own(published=addresses)
        roster.notify_changed()
