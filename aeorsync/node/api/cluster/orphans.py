"""``GET /sync/members/{node_id}/orphans``: reports the effects of removing a node."""

from aeorsync.errors import NotFoundError
from aeorsync.node.api.cluster.node_reports import refresh_reports
from aeorsync.node.api.cluster.placement import progress_of_all_nodes
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.credentials import parse_id
from aeorsync.node.api.state.copies import view_cluster
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.node.cluster.members.leave import describe_orphans, find_orphans
from aeorsync.node.cluster.safety.verdict import ClusterView
from aeorsync.runtime import blocking
from aeorsync.wire.members import OrphansReply

routes = Routes()


@routes.add("GET", "/sync/members/{node_id}/orphans", errors=(NotFoundError,))
async def show_orphans(call: Call) -> Json[OrphansReply]:
    """Report what would be orphaned if a node left now."""
    permissions.reject_peer(call, "cannot list the orphans of a node")
    node, node_id = call.node, parse_id(call.request.path_params["node_id"])
    member = node.member
    if node_id not in {member.node_id, *await member.roster.current_ids()}:
        raise NotFoundError(f"node {node_id} is not a member of this cluster")
    found = await blocking.run(find_orphans, node.repository, node_id)
    names = await blocking.run(member.node_names)
    name = names.get(node_id) or f"node {node_id}"
    lacking = sum(
        one.moves.lacking for one in await progress_of_all_nodes(node) if one.node_id != node_id
    )
    lines = describe_orphans(found, name)
    if lacking:
        lines.append(
            f"Other nodes still have to fetch {lacking:,} files, which may exist only on "
            f"{name}: see aeorsync cluster status"
        )
    if node_id != member.node_id:
        await refresh_reports(node)
        lines += _describe_unsent_files(await view_cluster(node), node_id)
    return json_response(OrphansReply(found, lacking, lines))


def _describe_unsent_files(view: ClusterView, node_id: int) -> list[str]:
    """Warn of files that only a node has, unless current reports show that there are none."""
    if at_risk := view.describe_last_shortfall(node_id):
        return [f"{at_risk} Those that only it has will be lost."]
    if view.unknown:
        name, reason = view.name(node_id), view.describe_unknown_nodes()
        return [f"It is not known whether {name} has files that no other node has: {reason}."]
    return []
