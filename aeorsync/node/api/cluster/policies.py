"""``/sync/policies``: lists and changes folder policies (`core.policies`)."""

from collections.abc import Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Final, NamedTuple

from msgspec import UNSET, UnsetType

from aeorsync.core.durations import duration_text, parse_duration
from aeorsync.core.plurals import join_first
from aeorsync.core.policies import (
    Conflicts,
    Policy,
    PolicyTable,
    conflict_policy_named,
    parse_copies,
    parse_folder,
    parse_zones,
    to_glob,
)
from aeorsync.core.replication.consistency import parse_level
from aeorsync.core.thinning import MAX_KEEP_S
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError
from aeorsync.node.api.cluster.node_reports import refresh_reports
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Call,
    Json,
    Routes,
    json_response,
    text_parameter,
)
from aeorsync.node.cluster.placement.reachability import find_unreachable_sources
from aeorsync.node.cluster.safety.table import has_connection
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.policies import PoliciesReply, PolicyRemoved, PolicyState

_ONE_COPY_WARNING: Final = (
    "each file in this folder is stored on one node only: if that node's disk fails, the "
    "file is lost"
)
_BACKUP_WARNING: Final = (
    "a backup keeps the files that it has, but from now on gets only those that its node "
    "stores; to cover the whole folder, back up the other nodes too"
)
_MAX_NAMED_PAIRS: Final = 4

routes = Routes()


class _NodeNamesAndZones(NamedTuple):
    """The names of the cluster's nodes by id, and the zones that contain a node."""

    names: Mapping[int, str]
    zones: AbstractSet[str | None]


class PolicyRequest(RequestBody):
    """Changes to a folder's policy. Null clears a field, and omitted fields are unchanged.

    Attributes:
        path: The folder: ``/photos`` or ``/photos/**``. ``/`` applies to everything.
        consistency: The nodes that must store a write before the response is sent: ``eventual``,
            ``quorum``, ``strong``, or a number of other nodes.
        conflicts: With ``keep``, a user resolves concurrent edits. With ``newest``, the version
            that readers see wins automatically. With ``merge``, nodes merge edits to different
            lines of a text file, and a user resolves the other conflicts.
        writers: Names or ids of the nodes that may change files in the folder. Empty for all
            nodes.
        copies: Number of nodes that store the content of each file, from 1 to 100, or ``all``.
        zones: The zones of those nodes, at most 20. Empty for all zones.
        keep_versions: How long replaced versions are retained, such as ``90d`` or ``12h``. ``0``
            retains none.
    """

    path: str
    consistency: str | int | UnsetType | None = UNSET
    conflicts: str | UnsetType | None = UNSET
    writers: list[int | str] | UnsetType | None = UNSET
    copies: int | str | UnsetType | None = UNSET
    zones: list[str] | UnsetType | None = UNSET
    keep_versions: str | UnsetType | None = UNSET


@routes.add("GET", "/sync/policies", parameters=PAGING_PARAMETERS)
async def list_policies(call: Call) -> Json[PoliciesReply]:
    """List the folder policies."""
    policies = call.node.repository.policies
    table, nodes = await blocking.run(lambda: policies.table), await _node_names_and_zones(call)
    items = [await _policy_state(call, one, nodes, table) for one in table.configured.values()]
    reply = PoliciesReply(items, unreadable=len(policies.unreadable))
    return list_response(call, reply, lambda one: one.path)


@routes.add(
    "PUT",
    "/sync/policies",
    request=PolicyRequest,
    errors=(ConflictError, NotFoundError),
    parameters=(IDEMPOTENCY_KEY,),
    limits_access=True,
)
async def change_policy(call: Call) -> Json[PolicyState]:
    """Set a folder's policy on all nodes."""
    permissions.reject_peer(call, "cannot change policies")
    request = await call.body(PolicyRequest)
    folder = parse_folder(request.path)
    nodes = await _node_names_and_zones(call)
    settings: dict[str, object] = {}
    if request.consistency is not UNSET:
        level = request.consistency
        settings["consistency"] = None if level is None else str(parse_level(str(level)))
    if request.conflicts is not UNSET:
        settings["conflicts"] = _conflict_policy_value(request.conflicts)
    if request.writers is not UNSET:
        member_ids = sorted(await call.node.member.roster.current_ids())
        known = {node: nodes.names.get(node) for node in (call.node.member.node_id, *member_ids)}
        settings["writers"] = _resolve_writer_ids(request.writers, known)
    if request.copies is not UNSET:
        copies = request.copies
        settings["copies"] = None if copies is None else parse_copies(str(copies))
    if request.zones is not UNSET:
        settings["zones"] = None if request.zones is None else parse_zones(request.zones)
    if request.keep_versions is not UNSET:
        settings["keep_versions"] = _retention_seconds(request.keep_versions)
    if not settings:
        text = "specify a setting: consistency, conflicts, writers, copies, zones or keep_versions"
        raise BadRequestError(text)
    policies = call.node.repository.policies
    policy = await blocking.await_result(policies.update(folder, settings, call.intent))
    table = await blocking.run(lambda: policies.table)
    if _limits_copies(policy, table):
        await refresh_reports(call.node)  # connections may have changed since the last heartbeat
    state = await _policy_state(call, policy, nodes, table)
    if settings.keys() & {"copies", "zones"} and await _limits_a_backup(call.node, policy):
        state.warnings.append(_BACKUP_WARNING)
    return json_response(state)


@routes.add(
    "DELETE",
    "/sync/policies",
    errors=(NotFoundError,),
    parameters=(IDEMPOTENCY_KEY, text_parameter("path", "The folder.")),
    limits_access=True,
)
async def remove_policy(call: Call) -> Json[PolicyRemoved]:
    """Remove a folder's policy, so that the policies of its parents apply."""
    permissions.reject_peer(call, "cannot change policies")
    text = call.query.text("path")
    if not text:
        raise BadRequestError("specify the folder: ?path=/photos")
    folder = parse_folder(text)
    await blocking.await_result(call.node.repository.policies.remove(folder, call.intent))
    return json_response(PolicyRemoved(removed=True, path=to_glob(folder)))


async def _limits_a_backup(node: Node, policy: Policy) -> bool:
    """Whether the cluster has a backup, and a policy keeps some files from some nodes."""
    member_count = len(await node.member.roster.current_ids())
    has_fewer_copies = isinstance(policy.copies, int) and policy.copies < member_count
    if not (has_fewer_copies or policy.zones):
        return False
    if any(report.backup_at for report in node.member.reports.current().values()):
        return True
    backup = await node.backup_status()  # this node's report may not have its first backup yet
    return backup is not None and backup.last_success_at is not None


async def _node_names_and_zones(call: Call) -> _NodeNamesAndZones:
    """Return node names and zones. Removed nodes are marked, since names can be reused."""
    names = await blocking.run(call.node.member.node_names)
    metadata = await blocking.run(call.node.member.roster.facts.all)
    removed = await call.node.member.roster.removed_ids()
    return _NodeNamesAndZones(
        {node: f"{name} (removed)" if node in removed else name for node, name in names.items()},
        {fact.zone for node, fact in metadata.items() if node not in removed},
    )


def _conflict_policy_value(text: str | None) -> Conflicts | None:
    if text is None:
        return None
    if policy := conflict_policy_named(text):
        return policy
    raise BadRequestError("conflicts must be keep, merge or newest; nothing was changed")


def _retention_seconds(text: str | None) -> int | None:
    seconds = None if text is None else parse_duration(text)
    if text is not None and (seconds is None or seconds > MAX_KEEP_S):
        raise BadRequestError(
            "keep_versions must be a duration such as 90d or 12h, at most "
            f"{duration_text(MAX_KEEP_S)}, or 0; nothing was changed"
        )
    return seconds


def _resolve_writer_ids(
    requested: Sequence[int | str] | None, known: Mapping[int, str | None]
) -> tuple[int, ...] | None:
    """Return the ids of the nodes that a person named."""
    if requested is None:
        return None
    found: list[int] = []
    for one in requested:
        matches = [node for node, name in known.items() if str(one) in {str(node), name}]
        if len(matches) != 1:
            subject = "no node of the cluster is" if not matches else f"{len(matches)} nodes are"
            nodes = ", ".join(str(name or node) for node, name in known.items())
            text = (
                f"{subject} called {one!r:.100}; the nodes are {nodes:.500}; nothing was changed"
            )
            raise BadRequestError(text)
        found += matches
    return tuple(sorted(set(found)))


def _policy_warnings(
    policy: Policy, nodes: _NodeNamesAndZones, table: PolicyTable
) -> Iterator[str]:
    if policy.conflicts == "newest" and policy.folder in table.private_roots:
        yield "newest has no effect here: nodes cannot resolve conflicts in a private folder"
    if policy.conflicts == "merge" and policy.folder in table.private_roots:
        yield (
            "merge has no effect here: nodes cannot read a private folder; run aeorsync "
            "conflicts merge PATH"
        )
    if policy.copies == 1:
        yield _ONE_COPY_WARNING
    for zone in policy.zones or ():
        if zone not in nodes.zones:
            yield f"no node is in the zone {zone}; set a node's zone with --zone"


def _limits_copies(policy: Policy, table: PolicyTable) -> bool:
    """Whether a policy has a setting for the placement, and only some nodes store its folder."""
    has_setting = policy.copies is not None or policy.zones is not None
    return has_setting and table.effective_policy(policy.folder).is_partially_replicated


async def _connection_warnings(
    call: Call, policy: Policy, names: Mapping[int, str], table: PolicyTable
) -> list[str]:
    """Return a warning if some holders of a folder's files cannot fetch them from every node."""
    if not _limits_copies(policy, table):
        return []
    reports, effective = call.node.member.reports.current(), table.effective_policy(policy.folder)
    reached = {
        node: {other for other in reports if has_connection(report, other)}
        for node, report in reports.items()
    }
    placement, rule = call.node.repository.placement, (effective.copies, effective.zones)
    pairs = await blocking.run(find_unreachable_sources, placement, rule, reached)
    if not pairs:
        return []
    clauses = sorted(
        f"{names.get(holder, holder)} cannot reach {names.get(source, source)}"
        for holder, source in pairs
    )
    text = (
        f"{join_first(clauses, _MAX_NAMED_PAIRS)}, so files in this folder may keep too few "
        "copies; give each node behind NAT a forwarded port or a VPN, or store the folder on all "
        "nodes with --copies all"
    )
    return [text]


async def _policy_state(
    call: Call, policy: Policy, nodes: _NodeNamesAndZones, table: PolicyTable
) -> PolicyState:
    writers = None if policy.writers is None else list(policy.writers)
    names = nodes.names
    return PolicyState(
        path=to_glob(policy.folder),
        consistency=policy.consistency,
        conflicts=policy.conflicts,
        writers=writers,
        writer_names=None if writers is None else [names.get(one) or str(one) for one in writers],
        copies=policy.copies,
        zones=None if policy.zones is None else list(policy.zones),
        warnings=[
            *_policy_warnings(policy, nodes, table),
            *await _connection_warnings(call, policy, names, table),
        ],
        keep_versions=(
            None if policy.keep_versions is None else duration_text(policy.keep_versions)
        ),
    )
