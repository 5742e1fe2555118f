"""``GET /sync/diverged``: lists local changes that are not replicated.

Changes in paths where a node may not write (`cluster.peers.scope`) are not replicated. The node
cannot distinguish them from older changes that were replicated. It therefore queries another node
for the versions that it has seen.
"""

from collections.abc import Iterator
from contextlib import suppress
from heapq import merge
from typing import Final

from aeorsync.core.globs import Filter
from aeorsync.core.paths import TreePath, from_key
from aeorsync.core.versions import Version, decode_entry
from aeorsync.core.write_permissions import EVERYTHING
from aeorsync.errors import AeorError, UnavailableError
from aeorsync.node.api.request import etag_headers
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, Paging
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.node.cluster.feed import key_matches_filter
from aeorsync.wire.policies import DivergedPath, DivergedReply
from aeorsync.wire.sync import ClientVersion, VersionStatusReply

_PAGE_SIZE: Final = 1000

routes = Routes()


@routes.add("GET", "/sync/diverged", parameters=PAGING_PARAMETERS)
async def list_diverged(call: Call) -> Json[DivergedReply]:
    """List local changes that are not replicated because this node may not write there."""
    node = call.node
    paging = Paging.read(call.query, _PAGE_SIZE, _PAGE_SIZE)
    rights = node.member.rights.writable_paths(node.member.node_id)
    if rights == EVERYTHING:
        return json_response(DivergedReply([]))
    writable = Filter.parse(*rights)
    page, last = await node.limits.walks.run(
        lambda: paging.take_page(_diverged_changes(node, writable, paging.key), lambda one: one[0])
    )
    known = await _paths_seen_by_peers(node, dict(page)) if page else set()
    items = [
        DivergedPath(path, one.deleted, one.updated) for path, one in page if path not in known
    ]
    return json_response(DivergedReply(items, more=last is not None, next=last))


def _diverged_changes(
    node: Node, writable: Filter, after: bytes
) -> Iterator[tuple[TreePath, Version]]:
    """Yield this node's latest changes in paths where it may not write, in tree order."""
    with node.repository.view() as view:
        for key, data in merge(view.walk(after=after), view.tombstones(after=after)):
            if key_matches_filter(writable, key):
                continue
            own = [one for one in decode_entry(data).versions if one.node == view.head.node]
            if own:
                yield from_key(key), max(own, key=lambda one: one.stamp)


async def _paths_seen_by_peers(node: Node, versions: dict[TreePath, Version]) -> set[str]:
    """Return the paths whose version another node has, or has had."""
    held: dict[str, ClientVersion] = {
        path: ClientVersion(version.id, etag_headers.version_etag(node, path, version))
        for path, version in versions.items()
    }
    reply: VersionStatusReply | None = None
    for remote in node.member.dial_active_peers():
        if reply is None:
            with suppress(AeorError):
                reply = await remote.query_seen_versions(held)
        await remote.close()
    if reply is None:
        raise UnavailableError("no other node can be reached for comparison; try again later")
    return {*reply.stands, *reply.past}
