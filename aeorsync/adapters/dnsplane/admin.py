"""Lets an administrator change settings of this node through the cluster port.

Everything is checked before anything changes. What changes is in force at once, and after a
restart (`adapters.dnsplane.changed_settings`).
"""

import asyncio
from typing import Final
from urllib.parse import urlsplit

from aeorsync.adapters.dnsplane.changed_settings import save_changes
from aeorsync.adapters.dnsplane.messages import AdminChange, AdminFail, AdminOk
from aeorsync.adapters.dnsplane.session import is_right
from aeorsync.api.state.node import Node
from aeorsync.config.settings import Settings
from aeorsync.core.addresses import parse_address
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.runtime import bridge
from aeorsync.runtime.log import get_logger

MAX_PEERS: Final = 32
MAX_TOKEN: Final = 1_000
MAX_INTERVAL_S: Final = 3600
_log = get_logger(__name__)


class Admin:
    """The settings of a node that can be changed from afar. Belongs to one event loop."""

    def __init__(self, node: Node, given: Settings, settings: Settings) -> None:
        """Begin with ``settings``; ``given`` is what the node was started with."""
        self.token = settings.cluster_token  # opens the port
        self._node = node
        self._given = given
        self._turn = asyncio.Lock()

    async def apply(self, change: AdminChange) -> AdminOk | AdminFail:
        """Change what a message names, or nothing."""
        if not self._given.admin_token:
            return AdminFail("remote admin disabled (empty cluster_admin_token)")
        if not is_right(change.admin_token, self._given.admin_token):
            _log.warning("wrong admin token at the cluster port")
            return AdminFail("invalid admin token")
        try:
            values, peers = _checked(change)
            member = self._node.member
            async with self._turn:
                # First, since the settings of the node may refuse it.
                if role := _role(change):
                    await bridge.await_result(member.roles.change(member.node_id, role))
                await bridge.run(save_changes, self._given, self._node.repository, values)
                self.token = str(values.get("cluster_token", self.token))
                if change.cluster_sync_interval_seconds is not None:
                    member.set_sync_interval(change.cluster_sync_interval_seconds)
                await member.add_peers(await self._members_at(peers))
        except AeorError as error:
            return AdminFail(error.message)
        changed = [*sorted(values), *role]
        _log.info("settings changed through the cluster port", changed=changed, peers=peers)
        return AdminOk()

    async def _members_at(self, addresses: list[str]) -> list[str]:
        """Return the URLs of those nodes of this cluster that are known to answer at addresses.

        What else dnsplane lists are its own nodes. These speak no HTTP, so nobody calls them.
        """
        if not addresses:
            return []
        member = self._node.member
        others = await member.roster.present() - {member.node_id}
        places = await asyncio.gather(*map(member.links.discovery.locate, others))
        urls = [*(one.address for one in member.peers()), *filter(None, places)]
        known = {urlsplit(url).netloc: url for url in urls}
        strange = [one for one in addresses if urlsplit(one).netloc not in known]
        if strange:
            _log.info("no nodes of this cluster, so not linked", peers=strange)
        return [known[urlsplit(one).netloc] for one in addresses if one not in strange]


def _role(change: AdminChange) -> dict[str, bool | None]:
    """Return the new role of this node: what a message says of it, by the names of `Said`."""
    said = {
        "replica_only": change.cluster_replica_only,
        "reject_local_writes": change.cluster_reject_local_writes,
    }
    return {name: value for name, value in said.items() if value is not None}


def _checked(change: AdminChange) -> tuple[dict[str, object], list[str]]:
    """Return the new values by the names of `Settings`, and the URLs of peers."""
    values: dict[str, object] = {}
    token, interval_s = change.cluster_auth_token, change.cluster_sync_interval_seconds
    if token:
        if len(token) > MAX_TOKEN or token != token.strip():
            raise BadRequestError(
                f"cluster_auth_token has at most {MAX_TOKEN} characters, and no blank at its ends"
            )
        values["cluster_token"] = token
    if interval_s is not None:
        if not 1 <= interval_s <= MAX_INTERVAL_S:
            text = f"cluster_sync_interval_seconds must be 1 to {MAX_INTERVAL_S}"
            raise BadRequestError(text)
        values["sync_interval"] = interval_s
    peers = change.cluster_peers or ()
    if len(peers) > MAX_PEERS:
        raise BadRequestError(f"cluster_peers must be at most {MAX_PEERS}")
    return values, [parse_address(one if "://" in one else f"http://{one}") for one in peers]
