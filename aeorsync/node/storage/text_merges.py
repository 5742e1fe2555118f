"""Resolves a conflict by merging its versions (`core.text_merge`), in three steps.

    plan_merge       finds the sides and their ancestors, and reads no content
    compute_merge    reads the content, and stores the merged text
    commit_merge     writes the merged version, unless the path has changed since the plan

Only the last step runs in the writer thread. The merged state depends on the versions alone, so
nodes that merge concurrently write equal versions, which count as one (`core.merge`). A merge is a
resolution like any other: its sides are retained, and it can be undone.
"""

from dataclasses import dataclass, replace
from functools import partial

from aeorsync.core import modes
from aeorsync.core.ancestors import Lineage
from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.dicts import group_pairs
from aeorsync.core.line_diff import Budget
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.text_merge import (
    MAX_MERGE_SIZE,
    MAX_STEPS,
    Refusal,
    is_note,
    merge_texts,
    refusal_error,
)
from aeorsync.core.times import NS_PER_S
from aeorsync.core.versions import MERGED_BASE, Content, Dot, Entry, Kind, Version, clamp_mtime
from aeorsync.errors import StaleError
from aeorsync.node.storage.changes.resolve import no_conflict_error
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import PathState
from aeorsync.node.storage.commit.replaced_versions import list_replaced_versions
from aeorsync.node.storage.commit.resolved_conflicts import (
    branch_point_record,
    is_client_merge,
    list_branch_points,
    list_discarded_versions,
    list_indirectly_replaced,
    list_merge_ancestors,
    list_resolutions,
    merge_ancestor_record,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.history import earlier_versions
from aeorsync.node.storage.tree.move_records import moved_from
from aeorsync.node.storage.tree.private_folders import is_private_part
from aeorsync.node.storage.tree.views import View

MAX_SIDES = 8
"""Maximum number of versions in one merge."""


@dataclass(frozen=True, slots=True)
class MergePlan:
    """The versions that a merge combines."""

    path: TreePath
    entry: Entry
    sides: list[Version]  # in the order of `Lineage.merge_order`
    ancestors: list[Version]  # one for each side but the first; none if all sides are new files
    branch_points: list[tuple[Version, Version]]  # see `Lineage.branch_points`

    @property
    def contents(self) -> list[Content]:
        """The contents that `compute_merge` reads."""
        return list(dict.fromkeys(one.content for one in (*self.sides, *self.ancestors)))


def read_lineage(view: View, path: TreePath, entry: Entry) -> Lineage:
    """Return the current and retained versions of a path."""
    versions: dict[Dot, Version] = {}
    tombstones: dict[Dot, tuple[Version, ...]] = {}
    resolved: dict[Dot, list[Dot]] = {}
    for version, record in list_replaced_versions(view, path):
        versions[version.dot], tombstones[version.dot] = version, record.versions
    for resolution, side in list_resolutions(view, path):
        versions[side.dot] = side
        resolved.setdefault(resolution, []).append(side.dot)
    versions.update((version.dot, version) for version in entry.versions)
    undated = {one.version.dot: one.version for one in list_discarded_versions(view, path)}
    branched_from = group_pairs(list_branch_points(view, path))
    merged_from = dict(list_merge_ancestors(view, path))
    indirect = set(list_indirectly_replaced(view, path))
    return Lineage(versions, undated, resolved, tombstones, merged_from, branched_from, indirect)


def merged_sides(view: View, path: TreePath) -> set[Dot]:
    """Return the versions of a path that were replaced by the merge of a node or a client."""
    key = to_key(path)
    lineage = read_lineage(view, path, view.entry(key) or Entry(()))
    return lineage.merged_sides(partial(is_client_merge, view, key))


def is_merge_result(repository: Repository, path: TreePath, version: Version) -> bool:
    """Whether a node or a client made a version by merging a conflict."""
    if version.base or not version.vector:  # a client's merge has predecessors, but no base
        return version.is_merge
    with repository.view() as view:
        return is_client_merge(view, to_key(path), version.dot)


def plan_merge(repository: Repository, path: TreePath, *, by_policy: bool = False) -> MergePlan:
    """Plan the merge of a conflict. With ``by_policy``, only of one that the policy merges.

    Raises `NotFoundError` if there is no conflict, and `NotMergeableError` if it is not merged.
    """
    policy = repository.policies.at(path)
    with repository.view() as view:
        entry = view.live_entry(path)
        if entry is None:
            raise no_conflict_error(path)
        visible = policy.apply_conflict_policy(visible_versions(entry))
        if not visible.losers:
            raise no_conflict_error(path)
        sides = list(visible.sides)
        if by_policy and policy.conflicts != "merge":
            raise refusal_error(path, Refusal.NO_POLICY)
        if reason := _reason_to_refuse(view, path, sides):
            raise refusal_error(path, reason)
        lineage = _with_earlier_paths(view, path, read_lineage(view, path, entry))
        # Edits that met after a move share no version at this path, but are not new files.
        has_moved = any(moved_from(view, path, side.created) for side in sides)
        is_one_file = len({side.created for side in sides}) == 1
    if by_policy and lineage.is_restored(sides):
        raise refusal_error(path, Refusal.UNDONE)
    order = lineage.merge_order(sides)
    may_be_new = order is None and not (has_moved and is_one_file)
    if may_be_new and is_note(path) and lineage.are_new_files(sides):
        return MergePlan(path, entry, sides, [], [])
    # A file that took the name of another one continues its versions, but not its text.
    if order is None or not is_one_file:
        raise refusal_error(path, Refusal.NO_ANCESTOR)
    if _exceeds_size_limit(order.ancestors):
        raise refusal_error(path, Refusal.TOO_LARGE)
    return MergePlan(path, entry, *order, lineage.branch_points(sides))


def _with_earlier_paths(view: View, path: TreePath, lineage: Lineage) -> Lineage:
    """Add the versions from before a file was moved, which may be the base of a side."""
    earlier = {past.version.dot: past.version for past in earlier_versions(view, path, EVERYTHING)}
    return replace(lineage, undated={**earlier, **lineage.undated})


def _reason_to_refuse(view: View, path: TreePath, sides: list[Version]) -> Refusal | None:
    if any(is_private_part(view, path, side) for side in sides):
        return Refusal.PRIVATE
    if any(not side.is_live_file for side in sides):
        return Refusal.NOT_FILES
    if _exceeds_size_limit(sides):
        return Refusal.TOO_LARGE
    return Refusal.TOO_COMPLEX if len(sides) > MAX_SIDES else None


def _exceeds_size_limit(versions: list[Version]) -> bool:
    return any(version.content.size > MAX_MERGE_SIZE for version in versions)


def merged_text(repository: Repository, plan: MergePlan) -> bytes:
    """Return the merged text. Blocking. Raises `NotMergeableError` if there is none."""

    def read(version: Version) -> bytes:
        return b"".join(repository.read(version.content))

    def merge(ancestor: bytes | None, sides: list[bytes]) -> bytes:
        merged = merge_texts(ancestor, sides, budget, path=plan.path)
        if isinstance(merged, Refusal):
            raise refusal_error(plan.path, merged)
        return merged

    budget = Budget(MAX_STEPS)
    if not plan.ancestors:
        return merge(None, [*map(read, plan.sides)])
    text = read(plan.sides[0])
    for side, ancestor in zip(plan.sides[1:], plan.ancestors, strict=True):
        text = merge(read(ancestor), [text, read(side)])
    return text


def compute_merge(repository: Repository, plan: MergePlan) -> PathState:
    """Store the `merged_text`, and return the state to write. Blocking."""
    text = merged_text(repository, plan)
    first, *others = plan.sides
    stored_type, executable = first.content_type, first.executable
    for side, ancestor in zip(others, plan.ancestors, strict=False):
        if executable == ancestor.executable:
            executable = side.executable
        if modes.media_type(stored_type) == ancestor.media_type != side.media_type:
            stored_type = side.content_type
    for side in plan.sides:  # a merge never shows a side's text to more people
        stored_type = modes.restrict_read_bits(stored_type, side.restricted_read_bits)
    return PathState(
        kind=Kind.FILE,
        content=repository.store_bytes(text, is_ours=False),
        content_type=stored_type,
        executable=executable,
        # Later than every side, for programs that compare only sizes and dates.
        mtime=clamp_mtime(max(side.mtime for side in plan.sides) + NS_PER_S),
        created=visible_versions(plan.entry).winner.created,
        base=MERGED_BASE,
    )


def commit_merge(draft: Draft, plan: MergePlan, state: PathState) -> Version:
    """Replace the planned versions with the merged one.

    If the path has changed since the plan, raises `StaleError`, or `NotFoundError` if it is no
    longer in conflict.
    """
    key, visible = to_key(plan.path), draft.live(plan.path)
    if visible is None or not visible.losers:
        raise no_conflict_error(plan.path)
    if draft.entry(key) != plan.entry:
        raise StaleError(f"{plan.path} changed during the merge; nothing was changed; try again")
    version = draft.write(plan.path, state)
    if len({one.dot for one in plan.ancestors}) == 1:
        draft.write_tombstones([merge_ancestor_record(key, version, plan.ancestors[0])])
    draft.write_tombstones(branch_point_record(key, *pair) for pair in plan.branch_points)
    return version
