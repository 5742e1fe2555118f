"""`/sync/conflicts`: lists conflicts, resolves one or many, and undoes resolutions.

Readers see the winner of a conflict. The losers remain readable at ``/files/{path}?version=<id>``.
A caller that may read a path sees its conflict, and a caller that may update it may resolve it.

A `Decision` is an operation of the writer thread. Resolving writes a version that supersedes all
others, so the resolution applies on every node. In a bulk request, each path is resolved
independently.
"""

from collections.abc import Awaitable, Callable, Sized
from concurrent.futures import Future
from functools import partial
from itertools import islice
from urllib.parse import quote

import msgspec
from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.ancestors import is_content_base
from aeorsync.core.auth import access as rules
from aeorsync.core.auth.access import Op
from aeorsync.core.merge import is_same_state, visible_versions
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import Entry, Version, kind_name
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    ConflictError,
    InvalidFieldError,
    NotFoundError,
    NotMergeableError,
    PreconditionError,
    TooLargeError,
)
from aeorsync.node.api.device_names import device_of
from aeorsync.node.api.files.change_groups import result_or_error
from aeorsync.node.api.merges import check_merge, prepare_merge
from aeorsync.node.api.past_versions import (
    READING,
    require_contents,
    require_kept_side,
    retained_versions,
    with_discarded_versions,
)
from aeorsync.node.api.request import etag_headers, permissions
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, Paging
from aeorsync.node.api.request.revision import VERSION_ID, with_past_revision
from aeorsync.node.api.state.chunk_access import identity_of
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    flag_parameter,
    json_response,
    text_header,
    text_parameter,
    walk_response,
)
from aeorsync.node.api.web.steps import IdempotentSteps
from aeorsync.node.storage.changes.permissions import has_visible_entries
from aeorsync.node.storage.changes.resolve import (
    ConflictCopy,
    discard_version,
    keep_both,
    no_conflict_error,
    resolve,
    undo_resolution,
)
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.resolved_conflicts import (
    ResolvedConflict,
    find_resolved_conflict,
)
from aeorsync.node.storage.repository import Conflict
from aeorsync.node.storage.snapshots.history import history
from aeorsync.node.storage.text_merges import MAX_SIDES, read_lineage
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.conflicts import (
    Ancestor,
    BulkResolveReply,
    BulkResolveRequest,
    BulkResolveResult,
    ConflictDetails,
    ConflictSide,
    ConflictsReply,
    DismissedReply,
    PickRequest,
    ResolvedReply,
    ResolveRequest,
    RetainedVersion,
    SavedConflictCopy,
    VersionMeta,
)

_FILE_AND_FOLDER = "FileDirectory"
_MERGE = "merge"
_PICK_KEYWORDS = frozenset({"winner", "loser"})

_IF_MATCH = text_header("If-Match", "Proceed only if the conflict still has this ETag.")
_CHECK_MERGE = flag_parameter("check_merge", "Also report whether the versions can be merged.")
_SNAPSHOT = text_parameter("snapshot", "Get the conflict that the path has in this snapshot.")
type _SubmittedDecisions = list[tuple[TreePath, Future[BulkResolveResult] | AeorError]]
"""Paths with their submitted commits, or the errors that prevented them."""
_SELECTION_STEP = "paths"

routes = Routes()


# Listing


@routes.add("GET", "/sync/conflicts", access=Audience.USER, parameters=PAGING_PARAMETERS)
async def list_conflicts(call: Call) -> Json[ConflictsReply]:
    """List the conflicts."""
    permissions.require_login(call)
    paging = Paging.read(call.query, limits.MAX_PAGE)
    return await walk_response(
        call, partial(_list_conflicts, call.node, call.caller.access, paging)
    )


@routes.add(
    "GET",
    "/sync/conflicts/{path:path}",
    access=Audience.USER,
    errors=(NotFoundError,),
    parameters=(_CHECK_MERGE, _SNAPSHOT),
)
async def show_conflict(call: Call) -> Json[ConflictDetails]:
    """Get one conflict."""
    if snapshot := call.query.text(_SNAPSHOT.name):
        call = await with_past_revision(call, snapshot)
    permissions.require(call, call.path, Op.READ, no_conflict_error(call.path).message)
    if snapshot:
        return json_response(await blocking.run(_get_past_conflict, call.node, call.path))
    checks_merge = call.query.flag(_CHECK_MERGE.name)
    conflict = await blocking.run(_get_conflict, call.node, call.path, call.caller.access)
    if checks_merge:
        conflict = replace(conflict, merge=await check_merge(call, call.path))
    return json_response(conflict)


def _list_conflicts(node: Node, access: rules.Access, paging: Paging) -> ConflictsReply:
    found = node.repository.conflicts(paging.key)
    shown = filter(None, (visible_conflict(node, one, access) for one in found))
    page, last = paging.take_page(shown, lambda one: one.path)
    return ConflictsReply(
        [_describe_conflict(node, one) for one in page], more=last is not None, next=last
    )


def _get_conflict(node: Node, path: TreePath, access: rules.Access) -> ConflictDetails:
    conflict = node.repository.conflict(path)
    shown = None if conflict is None else visible_conflict(node, conflict, access)
    if shown is None:
        raise no_conflict_error(path)
    return _describe_conflict(node, shown, is_whole=True)


def _get_past_conflict(node: Node, path: TreePath) -> ConflictDetails:
    with node.tree.view() as view:
        entry = None if paths.is_system(path) else view.live_entry(path)
    if entry is not None:
        visible = node.repository.apply_conflict_policy(path, visible_versions(entry))
        if visible.losers:
            conflict = Conflict(path, entry, visible, is_file_and_folder=False)
            return _describe_conflict(node, conflict)
    raise no_conflict_error(path)


def visible_conflict(node: Node, conflict: Conflict, access: rules.Access) -> Conflict | None:
    """Return a conflict as the caller may see it, or None if it is hidden from the caller.

    A conflict between a file and a folder is hidden if everything in the folder is hidden.
    """
    if paths.is_system(conflict.path) or not access.may_read(conflict.path):
        return None
    if not conflict.is_file_and_folder or access.is_unrestricted:
        return conflict
    with node.repository.view() as view:
        is_both = permissions.has_visible_entry(access, view, conflict.path)
    return (
        replace(conflict, is_file_and_folder=is_both)
        if conflict.visible.losers or is_both
        else None
    )


def _describe_conflict(
    node: Node, conflict: Conflict, *, is_whole: bool = False
) -> ConflictDetails:
    path, visible = conflict.path, conflict.visible
    versions = visible.sides
    loser = _conflict_side(path, visible.losers[0]) if visible.losers else ConflictSide()
    kind = visible.conflict_type
    if kind is None or conflict.is_file_and_folder:
        kind = _FILE_AND_FOLDER
    return ConflictDetails(
        path=path,
        conflict_type=kind,
        auto_winner="winner",
        created_at=max(version.updated for version in versions),
        winner=_conflict_side(path, visible.winner),
        loser=loser,
        versions=[_describe_version(node, conflict, version) for version in versions],
        etag=etag_headers.etag(node, path, conflict.entry),
        base=_common_ancestor(node, conflict, is_whole=is_whole),
    )


def _common_ancestor(node: Node, conflict: Conflict, *, is_whole: bool) -> Ancestor | None:
    """Return the common ancestor of all versions except deletions, or None if unknown.

    With ``is_whole``, the path's history is searched for the ancestor, and for a link to it.
    """
    path = conflict.path
    sides = [version for version in conflict.visible.sides if not version.deleted]
    bases = {side.base for side in sides}
    if (
        is_whole
        and 1 < len(sides) <= MAX_SIDES
        and not (len(bases) == 1 and is_content_base(*bases))
    ):
        with node.repository.view() as view:
            order = read_lineage(view, path, conflict.entry).merge_order(sides)
        bases = {ancestor.content.hash for ancestor in (order.ancestors if order else ())}
    known = bases.pop() if len(bases) == 1 else b""
    if not is_content_base(known):
        return None
    return Ancestor(known.hex(), _base_version_url(node, path, known) if is_whole else None)


def _base_version_url(node: Node, path: TreePath, known: bytes) -> str | None:
    past = history(node.repository, path)
    versions = [step.version for step in past.steps]
    versions += [one.version for one in past.past]
    for version in versions:
        if version.content.hash == known and version.is_file:
            return _version_url(path, version.id)
    return None


def _version_url(path: TreePath, version_id: str) -> str:
    return f"/files{quote(path)}?version={version_id}"


def _conflict_side(path: TreePath, version: Version) -> ConflictSide:
    if version.deleted:
        return ConflictSide(virtual_time=version.updated, node_id=version.node)
    return ConflictSide(
        hash=identity_of(path, version),
        virtual_time=version.updated,
        node_id=version.node,
        size=version.content.size,
        content_type=version.media_type or None,
    )


def _describe_version(node: Node, conflict: Conflict, version: Version) -> VersionMeta:
    path = conflict.path
    # Identical versions are shown as one, so deleting it must delete them all.
    equal = tuple(v for v in conflict.entry.versions if is_same_state(v, version))
    has_bytes = version.is_live_file
    return VersionMeta(
        id=version.id,
        kind=kind_name(version.kind),
        deleted=version.deleted,
        size=version.content.size,
        content_hash=version.content.hash.hex(),
        content_type=version.media_type or None,
        target=version.target or None,
        node_id=version.node,
        updated_at=version.updated,
        mtime=version.mtime // 1_000_000,
        is_winner=version is conflict.visible.winner,
        href=_version_url(path, version.id) if has_bytes else None,
        etag=etag_headers.etag(node, path, Entry(equal)),
        mtime_ns=version.mtime,
        executable=version.executable,
        node_name=node.member.node_names().get(version.node),
        author=node.files.authors.author_of_version(version),
    )


# Decisions


class DecisionResult(msgspec.Struct, frozen=True):
    """The outcome of a decision."""

    version: Version  # the version that readers see from now on
    kept: list[RetainedVersion]  # the discarded versions, and how to restore each
    copies: list[SavedConflictCopy] = []  # the versions that were saved as conflict copies
    resolved: bool = True  # whether the path is no longer in conflict


type Decision = Callable[[Draft], DecisionResult]


async def pick_decision(
    call: Call, path: TreePath, pick: str | None = None, name: str | None = None
) -> Decision:
    """Return the decision that keeps one version, by default the winner.

    The other versions are discarded. If ``name`` is given, even empty, they are saved as conflict
    copies instead.
    """
    access = call.caller.access
    _require_update(call, path, no_conflict_error(path))
    replaced = None if name is None else "winner"  # with copies, only the path's content changes
    require_same_side = await require_kept_side(call, path, pick or "winner", replaced)

    def pick_one(draft: Draft) -> tuple[Version, list[ConflictCopy]]:
        _require_manual_policy(call, draft, path)
        require_same_side(draft)
        if name is not None:
            return keep_both(
                draft, path, name, pick, access, device_of=partial(device_of, call.node)
            )
        return resolve(draft, path, pick or "winner", access), []

    def decide(draft: Draft) -> DecisionResult:
        (version, copies), kept = with_discarded_versions(draft, path, pick_one, access)
        return DecisionResult(version, kept, _conflict_copies(copies))

    return decide


async def discard_decision(call: Call, path: TreePath, version_id: str) -> Decision:
    """Return the decision that discards one losing version."""
    _require_update(call, path, no_conflict_error(path))
    require_same_side = await require_kept_side(call, path, "winner", version_id)

    def decide(draft: Draft) -> DecisionResult:
        _require_manual_policy(call, draft, path)
        require_same_side(draft)
        version, kept = with_discarded_versions(
            draft, path, lambda draft: discard_version(draft, path, version_id), call.caller.access
        )
        visible = draft.live(path)
        return DecisionResult(version, kept, resolved=visible is None or not visible.losers)

    return decide


async def merge_decision(call: Call, path: TreePath, *, by_policy: bool) -> Decision:
    """Return the decision that merges the versions. The caller must be allowed to read them."""
    permissions.require(call, path, Op.READ, no_conflict_error(path).message)
    _require_update(call, path, no_conflict_error(path))
    merge = await prepare_merge(call.node, path, by_policy=by_policy, call=call)

    def decide(draft: Draft) -> DecisionResult:
        version, sides = with_discarded_versions(draft, path, merge, call.caller.access)
        return DecisionResult(version, [replace(one, merged=True) for one in sides])

    return decide


async def undo_decision(call: Call, path: TreePath, version_id: str) -> Decision:
    """Return the decision that restores the conflict that a version resolved.

    If this node lacks the data of the conflicting versions, it fetches the data from its peers.
    """
    node, access = call.node, call.caller.access
    unknown = NotFoundError(f"{path} has no conflict that version {version_id:.40} resolved")
    _require_update(call, path, unknown)

    def find() -> ResolvedConflict | None:
        with node.repository.view() as view:
            return find_resolved_conflict(view, path, version_id)

    known = await blocking.run(find)
    if known is None:
        raise unknown
    files = [side for side in known.sides if side.is_live_file]
    await require_contents(call, lambda: [(path, file.content) for file in files])

    def decide(draft: Draft) -> DecisionResult:
        if not access.may(path, Op.UPDATE):
            raise unknown
        entry = draft.entry_at(path)
        version, copies = undo_resolution(draft, path, version_id, known, access)
        # The resolving version is discarded, unless it is one of the restored versions.
        resolving = None if entry is None else entry.version(version_id)
        discarded = [] if resolving is None or not access.may_read(path) else [resolving]
        return DecisionResult(
            version,
            retained_versions(draft, path, discarded),
            _conflict_copies(copies),
            resolved=False,
        )

    return decide


def _require_update(call: Call, path: TreePath, missing: NotFoundError) -> None:
    """Reject a caller that may not update a path; with ``missing`` unless it may read the path."""
    access = call.caller.access
    if access.may(path, Op.UPDATE):
        return
    if not access.may_read(path):
        raise missing
    # Key rules always refuse with the status 404.
    raise NotFoundError(
        f"this API key may read {path} but not change it; nothing was changed. "
        "Ask someone with write access to resolve the conflict"
    )


def _require_manual_policy(call: Call, draft: Draft, path: TreePath) -> None:
    """Reject a decision on a path whose policy resolves conflicts automatically.

    A file and a folder with the same name are still a conflict, if the caller may know of it.
    """
    is_manual = call.node.repository.policies.at(path).needs_manual_resolution
    if not is_manual and not has_visible_entries(draft, path, call.caller.access):
        raise no_conflict_error(path)


def _conflict_copies(copies: list[ConflictCopy]) -> list[SavedConflictCopy]:
    return [SavedConflictCopy(copy.path, copy.version.id) for copy in copies]


# Resolving one path


@routes.add(
    "POST",
    "/sync/conflicts/{path:path}",
    access=Audience.USER,
    request=PickRequest,
    errors=(ConflictError, PreconditionError),
    parameters=(IDEMPOTENCY_KEY, _IF_MATCH, READING),
    revisions=Revisions.CURRENT,
)
async def pick_version(call: Call) -> Json[ResolvedReply]:
    """Resolve or merge a conflict, or undo a resolution. Without a body, the winner is kept."""
    body = await call.bytes(limits.MAX_JSON)
    request = call.parse(body, PickRequest) if body.strip() else PickRequest()
    resolves = request.pick is not None or request.keep_both is not None
    is_new = request.keep_both is not None or request.undo is not None
    discards = request.give_up is not None and not (is_new and not request.give_up)
    if resolves + discards + (request.undo is not None) > 1:
        raise BadRequestError("specify only one action: pick a version, discard one, or undo")
    _check_by_policy(request)
    if request.pick == _MERGE:
        if request.keep_both is not None:
            raise BadRequestError("specify only one action: merge, or keep both versions")
        decision = await merge_decision(call, call.path, by_policy=request.by_policy)
        return await _respond_with_decision(call, decision, pick=_MERGE)
    if request.undo is not None:
        return await _respond_with_decision(
            call, await undo_decision(call, call.path, request.undo)
        )
    if request.give_up is not None and discards:
        decision = await discard_decision(call, call.path, request.give_up)
        return await _respond_with_decision(call, decision, given_up=request.give_up)
    return await _resolve_with_pick(call, request.pick, request.keep_both)


def _check_by_policy(request: PickRequest | BulkResolveRequest) -> None:
    if request.by_policy and request.pick != _MERGE:
        raise BadRequestError("by_policy applies only if pick is merge")


@routes.add(
    "POST",
    "/sync/resolve/{path:path}",
    access=Audience.USER,
    request=ResolveRequest,
    errors=(ConflictError, PreconditionError),
    parameters=(IDEMPOTENCY_KEY, _IF_MATCH, READING),
    revisions=Revisions.CURRENT,
)
async def resolve_conflict(call: Call) -> Json[ResolvedReply]:
    """Resolve a conflict."""
    body = await call.bytes(limits.MAX_JSON)
    return await _resolve_with_pick(
        call, call.parse(body, ResolveRequest).pick if body.strip() else None
    )


@routes.add(
    "POST",
    "/sync/dismiss/{path:path}",
    access=Audience.USER,
    errors=(ConflictError, PreconditionError),
    parameters=(IDEMPOTENCY_KEY, _IF_MATCH, READING),
    revisions=Revisions.CURRENT,
)
async def dismiss_conflict(call: Call) -> Json[DismissedReply]:
    """Resolve a conflict by keeping the winner."""

    def reply(done: DecisionResult) -> DismissedReply:
        return DismissedReply(
            dismissed=True, path=call.path, version=done.version.id, kept=done.kept
        )

    return await _commit_decision(call, await pick_decision(call, call.path), reply)


async def _resolve_with_pick(
    call: Call, pick: str | None, name: str | None = None
) -> Json[ResolvedReply]:
    if pick is not None and pick not in _PICK_KEYWORDS and not VERSION_ID.match(pick):
        raise BadRequestError("pick must be winner, loser or the id of a version")
    echoed = pick or ("winner" if name is None else None)
    return await _respond_with_decision(
        call, await pick_decision(call, call.path, pick, name), pick=echoed
    )


async def _respond_with_decision(
    call: Call, decision: Decision, **echoed: str | None
) -> Json[ResolvedReply]:
    def reply(done: DecisionResult) -> ResolvedReply:
        return ResolvedReply(
            resolved=done.resolved,
            path=call.path,
            version=done.version.id,
            etag=etag_headers.version_etag(call.node, call.path, done.version),
            kept=done.kept,
            copies=done.copies,
            **echoed,
        )

    return await _commit_decision(call, decision, reply)


async def _commit_decision[T](
    call: Call, decision: Decision, reply: Callable[[DecisionResult], T]
) -> Json[T]:
    path = call.path
    tags = etag_headers.write_conditions(call.node, path, call.headers()).if_match

    def operation(draft: Draft) -> DecisionResult:
        entry = draft.entry_at(path)
        if isinstance(tags, tuple) and (entry is None or entry.context not in tags):
            raise PreconditionError(f"{path} does not match If-Match; nothing was changed")
        return decision(draft)

    return await call.commit_to_tree(operation, lambda done: json_response(reply(done)))


# Resolving many paths


@routes.add(
    "POST",
    "/sync/conflicts",
    access=Audience.USER,
    request=BulkResolveRequest,
    revisions=Revisions.CURRENT,
    parameters=(IDEMPOTENCY_KEY,),
)
async def resolve_many(call: Call) -> Json[BulkResolveReply]:
    """Resolve many conflicts in the same way, or undo resolutions, each independently."""
    permissions.require_login(call)
    request = await call.body(BulkResolveRequest, limits.MAX_BLOBS_JSON)
    steps, more = IdempotentSteps(call, BulkResolveResult), False
    _check_by_policy(request)
    submitted: _SubmittedDecisions
    if request.undo is None and request.pick == _MERGE:
        selected, more = await _select_paths_once(call, request)
        merge = partial(merge_decision, call, by_policy=request.by_policy)
        submitted = await _submit_each(call, steps, selected, merge)
    elif request.undo is None:
        selected, more = await _select_paths_once(call, request)
        how = (None, "") if request.pick == "both" else (request.pick, None)
        submitted = await _submit_each(
            call, steps, selected, lambda path: pick_decision(call, path, *how)
        )
    else:
        if any((request.pick, request.paths, request.prefix)):
            raise BadRequestError("undo already specifies the paths: omit pick, paths and prefix")
        _check_path_count(request.undo)
        versions = {paths.parse(path): version for path, version in request.undo.items()}
        submitted = await _submit_each(
            call, steps, list(versions), lambda path: undo_decision(call, path, versions[path])
        )
    items = [await _await_decision(path, future) for path, future in submitted]
    return json_response(BulkResolveReply(items, more))


async def _submit_each(
    call: Call,
    steps: IdempotentSteps[BulkResolveResult],
    selected: list[TreePath],
    prepare: Callable[[TreePath], Awaitable[Decision]],
) -> _SubmittedDecisions:
    """Prepare and submit one decision after another."""
    submitted: _SubmittedDecisions = []
    await steps.load_results(selected)
    for path in selected:
        if path in steps.results:
            submitted.append((path, steps.replay(path)))
            continue
        try:
            decision = await prepare(path)
            submitted.append(
                (path, steps.commit(path, partial(_apply_decision, call, path, decision)))
            )
        except AeorError as error:
            submitted.append((path, error.with_traceback(None)))  # its frames hold file content
    return submitted


def _apply_decision(
    call: Call, path: TreePath, decision: Decision, draft: Draft
) -> BulkResolveResult:
    """Apply a decision and return its result for the response."""
    done = decision(draft)
    return BulkResolveResult(
        path=path,
        resolved=done.resolved,
        version=done.version.id,
        etag=etag_headers.version_etag(call.node, path, done.version),
        kept=done.kept,
        copies=done.copies,
    )


async def _await_decision(
    path: TreePath, submitted: Future[BulkResolveResult] | AeorError
) -> BulkResolveResult:
    """Wait for a decision and return its result for the response."""
    result = await result_or_error(submitted)
    if not isinstance(result, AeorError):
        return result
    reason = str(result.details["reason"]) if isinstance(result, NotMergeableError) else None
    return BulkResolveResult(
        path=path, resolved=False, error=result.message, code=result.code, reason=reason
    )


async def _select_paths_once(
    call: Call, request: BulkResolveRequest
) -> tuple[list[TreePath], bool]:
    """Return the paths selected by the first attempt, so that a retry reports the same paths."""
    selected = await blocking.run(_select_paths, call, request)
    if request.prefix is None:
        return selected
    choice = IdempotentSteps(call, tuple[list[TreePath], bool])
    await choice.load_results([_SELECTION_STEP])
    return await blocking.await_result(choice.commit(_SELECTION_STEP, lambda _: selected))


def _select_paths(call: Call, request: BulkResolveRequest) -> tuple[list[TreePath], bool]:
    """Return the paths to resolve, and whether the folder has further conflicts."""
    if request.pick is None:
        raise InvalidFieldError("specify pick or undo")
    if (request.paths is None) == (request.prefix is None):
        raise BadRequestError("specify either paths or prefix")
    if request.paths is not None:
        if request.after is not None:
            raise BadRequestError("after applies only to a prefix")
        _check_path_count(request.paths)
        return list(dict.fromkeys(map(paths.parse, request.paths))), False
    folder = paths.parse(request.prefix or "")
    node = call.node
    after = b"" if request.after is None else to_key(paths.parse(request.after))
    found = (
        conflict.path
        for conflict in node.repository.conflicts(after)
        if paths.is_inside(conflict.path, folder)
        and visible_conflict(node, conflict, call.caller.access) is not None
    )
    return list(islice(found, limits.MAX_PAGE)), next(found, None) is not None


def _check_path_count(named: Sized) -> None:
    if len(named) > limits.MAX_PAGE:
        raise TooLargeError(f"at most {limits.MAX_PAGE} paths can be resolved at a time")
