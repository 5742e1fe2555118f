"""Restores without a snapshot: one past version, or a subtree to a point in time.

A past version may have been replaced, deleted, or discarded in a conflict. Anyone who may write to
all affected paths could have made that change, and so may also undo it. No snapshot is taken
first. Instead, each replaced version is retained like a discarded version.
"""

from collections.abc import Callable, Container, Sequence
from functools import partial
from itertools import islice
from typing import Final

import msgspec
from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from aeorsync.core import hlc
from aeorsync.core.auth.access import EVERYTHING, Op
from aeorsync.core.auth.access import Access as KeyAccess
from aeorsync.core.auth.former_paths import access_for_restore
from aeorsync.core.paths import TreePath, is_inside, to_key
from aeorsync.core.replication.peer_state import ConnectionState
from aeorsync.core.temporary_names import is_temporary
from aeorsync.core.times import HOUR_MS
from aeorsync.core.versions import Version, kind_name
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.node.api.cluster.peers import peer_states
from aeorsync.node.api.past_versions import (
    content_unavailable_error,
    find_unreadable_contents,
    read_current_file,
    read_replaced_contents,
    require_contents,
    resume_reading,
    retained_versions,
)
from aeorsync.node.api.request import etag_headers, permissions
from aeorsync.node.api.request.paging import tree_key_of
from aeorsync.node.api.web.endpoint import Call, Json, json_response
from aeorsync.node.storage.access.denied_past import with_temporary_names
from aeorsync.node.storage.changes.conditions import NO_CONDITIONS, check_preconditions
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.replaced_versions import find_past_version
from aeorsync.node.storage.snapshots import restore
from aeorsync.node.storage.snapshots.history import (
    find_earlier_version,
    is_version_hidden,
    losing_versions,
)
from aeorsync.node.storage.snapshots.history_start import earliest_restore_time
from aeorsync.node.storage.snapshots.point_in_time import (
    PathDifference,
    differences_since,
    snapshots_around,
)
from aeorsync.node.storage.snapshots.restore_to_time import (
    restore_to_time,
    split_restorable,
    without_private,
)
from aeorsync.node.storage.snapshots.trash import Trash
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree.private_folders import private_root, reject_private_restore
from aeorsync.node.storage.tree.snapshot_records import Snapshot
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.wire.conflicts import RetainedVersion
from aeorsync.wire.responses import PointInTimeChange
from aeorsync.wire.snapshots import RestoredPathReply

_MAX_LISTED: Final = 1000
"""Maximum number of paths listed in a response."""


class MomentReply(msgspec.Struct, frozen=True):
    """The result or preview of restoring a subtree to a point in time.

    Attributes:
        restored: Whether the restore was performed. False for a dry run.
        path: The root of the subtree.
        at: The point in time.
        changed: Number of paths that changed or would change.
        changes: The first of those paths. Together with ``unknown``, at most 1000 or ``limit``.
        unknown: Paths that have changed since then but are left as they are, because no earlier
            version is retained or no reachable node has its data.
        stays: Total number of paths that are left as they are.
        next: The value of ``after`` for the next page of both lists. Null if there are no more.
        before: The time just before the restore. Pass it as ``at`` to undo the restore. Null for a
            dry run.
        private: Private folders that differed and were left unchanged. Absent if there are none.
            Only a dry run on a path inside such a folder reports its differences.
        content_checked: True for a dry run with ``check_content``. Otherwise absent.
        earliest: The earliest time at which the first files had all arrived. Present only if the
            path had never contained a file by ``at``, so that all its files would be deleted.
        unversioned: For a dry run, the path itself or the folders in it that retain replaced
            versions for less than an hour. Versions replaced there cannot be restored.
        blocked: The paths in ``unknown`` that were files and are now directories with entries that
            must remain, such as files hidden from the key. Absent if there are none.
        disconnected_peers: For a dry run, the names of the peers that are unreachable or paused.
            Changes that only they have are not compared. Absent if there are none.
        may_omit_deleted: True for a dry run on a folder if ``at`` is so long ago that later
            deletions may no longer be on record. Otherwise absent.
        omits_temporary: True for a dry run on a folder if the history of temporary files is hidden
            from the key, so that deleted ones are not restored. Otherwise absent.
        temporary: The first 1000 of those files whose names the key may know. Absent if there
            are none.
        damaged: The ids of up to 1000 replaced versions that are damaged, by path. Their restore
            can be undone only after a device has sent them. Absent if there are none.
    """

    restored: bool
    path: str
    at: int
    changed: int
    changes: list[PointInTimeChange]
    unknown: list[str]
    before: int | None = None
    stays: int = 0
    next: str | None = None
    private: list[str] | UnsetType = UNSET
    content_checked: bool | UnsetType = UNSET
    earliest: int | UnsetType = UNSET
    unversioned: list[str] | UnsetType = UNSET
    blocked: list[str] | UnsetType = UNSET
    disconnected_peers: list[str] | UnsetType = UNSET
    may_omit_deleted: bool | UnsetType = UNSET
    omits_temporary: bool | UnsetType = UNSET
    temporary: list[str] | UnsetType = UNSET
    damaged: dict[str, str] | UnsetType = UNSET


def precondition_check(call: Call) -> Callable[[Draft], object]:
    """Return a check that rejects a change if the request's conditional headers fail."""
    path, headers = call.path, call.headers()
    conditions = etag_headers.write_conditions(call.node, path, headers)
    if conditions == NO_CONDITIONS:
        return lambda _: None
    return lambda draft: check_preconditions(draft, path, conditions)


async def restore_past_version(
    call: Call, path: TreePath, version_id: str
) -> Json[RestoredPathReply] | None:
    """Restore a version of a path. Return None if no such version is retained."""
    access = call.caller.access
    if not access.may_read(path):
        return None
    version = await blocking.run(_find_version, call, path, version_id)
    if version is None:
        return None
    if version.is_file:
        await require_contents(call, lambda: [(path, version.content)])
    await read_current_file(call, path)
    require = precondition_check(call)

    def operation(draft: Draft) -> list[RetainedVersion] | None:
        require(draft)
        replaced = restore.restore_discarded_version(draft, path, version, access)
        return None if replaced is None else retained_versions(draft, path, replaced)

    return await call.commit_to_tree(
        operation,
        lambda kept: json_response(
            RestoredPathReply(
                restored=True,
                path=path,
                auto_snapshot=None,
                size=version.content.size,
                changed=int(kept is not None),
                from_version=version_id,
                kept=kept or [],
            )
        ),
    )


def _find_version(call: Call, path: TreePath, version_id: str) -> Version | None:
    node = call.node
    if is_version_hidden(node.repository, path, version_id, call.caller.access):
        return None
    with node.repository.view() as view:
        lost = {
            one.version.id: one.version for one in losing_versions(node.repository, view, path)
        }
        found = find_past_version(view, path, version_id) or lost.get(version_id)
        return found or find_earlier_version(view, path, version_id, call.caller.access)


def _access_at_time(access: KeyAccess, path: TreePath, when_ms: int) -> KeyAccess:
    """Return the caller's access to the tree of a past time, which must include a path."""
    earlier = access_for_restore(access, path, when_ms)
    if not (earlier.may_list(path) or earlier.may_read(path)):
        raise NotFoundError(
            f"your history of {path} begins later, when it was shared with you or got that path;"
            " nothing was changed"
        )
    return earlier


def _require_past(call: Call, when_ms: int) -> None:
    # Version timestamps can be ahead of this clock while a peer's clock is ahead.
    if when_ms >= max(call.node.wall.now_ms(), hlc.wall_ms(call.node.repository.head.stamp)):
        raise BadRequestError(
            "`at` must be a time in the past, in milliseconds; nothing was changed"
        )


async def restore_subtree_at_time(
    call: Call,
    path: TreePath,
    when_ms: int,
    *,
    is_dry_run: bool,
    after: str = "",
    limit: int | None = None,
    check_content: bool = False,
) -> Json[MomentReply]:
    """Restore a path to a point in time, or with ``is_dry_run`` only report what would change.

    A dry run lists at most ``limit`` paths after ``after``. With ``check_content``, it also
    detects missing and damaged content. Nothing changes if the caller lacks write permission on
    any of the paths.
    """
    node, access = call.node, call.caller.access
    _require_past(call, when_ms)
    if not access.may_list(path):
        permissions.require(call, path, Op.READ)

    await resume_reading(call)  # before the comparison, which would be repeated for nothing
    access = _access_at_time(access, path, when_ms)
    is_expired = when_ms < node.repository.now_ms() - node.accounts.tombstone_retention_ms

    def find_differences() -> tuple[list[Snapshot], list[PathDifference], list[TreePath]]:
        around = snapshots_around(node.repository, when_ms)
        with node.repository.view() as view:
            found = differences_since(view, path, when_ms, access, around, is_expired=is_expired)
            if is_dry_run and (root := private_root(view, path)):
                return around, found, [root]  # its clients read history this way
            reject_private_restore(view, path)
            return around, *without_private(view, found)

    around, found, private = await call.run_queued(find_differences)
    files = [was.content for one in found for was in one.versions if was.is_file]
    is_checked = check_content or not is_dry_run
    absent = frozenset(await find_unreadable_contents(call, files) if is_checked else ())
    is_all_missing = bool(absent) and absent.issuperset(files)

    def plan() -> tuple[list[PathDifference], list[PathDifference]]:
        with node.repository.view() as view:
            return split_restorable(
                view, found, when_ms, absent, access if is_dry_run else EVERYTHING
            )

    possible, blocked = await call.run_queued(plan) if is_checked else ([], [])
    damaged = await _find_damaged_replaced(call, possible) if is_checked else {}
    build_reply = partial(
        _point_in_time_reply, path, when_ms, private, {one.path for one in blocked}
    )
    unrestorable = [one for one in found if not one.is_known or one.has_missing_content(absent)]
    unknown = [replace(one, is_known=False) for one in (*unrestorable, *blocked)]
    if is_dry_run:
        disconnected = await _disconnected_peers(call) or UNSET

        def preview() -> MomentReply:
            changes = [] if is_all_missing else possible
            # Without the check, clients use this to read history, so they need every difference.
            listed = _sorted_by_path([*changes, *unknown]) if is_checked else found
            rest = (
                [one for one in listed if to_key(one.path) > tree_key_of(after)]
                if after
                else listed
            )
            with node.repository.view() as view:
                earliest = earliest_restore_time(view, path, when_ms, found, access)
                is_folder = view.is_folder(path) or len(found) > 1
                omits_temporary = is_folder and access.for_folders(path).has_denials
                temporary = (
                    _skipped_temporary(view, path, when_ms, access, found)
                    if omits_temporary
                    else []
                )
            return replace(
                build_reply(listed, rest, None, limit or _MAX_LISTED),
                content_checked=is_checked or UNSET,
                earliest=earliest or UNSET,
                unversioned=_short_retention_paths(call, path) or UNSET,
                disconnected_peers=disconnected,
                may_omit_deleted=(is_folder and is_expired) or UNSET,
                omits_temporary=omits_temporary or UNSET,
                temporary=temporary or UNSET,
                damaged=damaged or UNSET,
            )

        return json_response(await call.run_queued(preview))
    if is_all_missing:
        lost = [one.path for one in found if one.has_missing_content(absent)]
        raise content_unavailable_error(lost)
    require = precondition_check(call)

    def operation(draft: Draft) -> tuple[list[PathDifference], int]:
        require(draft)
        before = draft.start_new_millisecond() - 1
        restored = restore_to_time(
            draft, path, when_ms, access, absent, around, is_expired=is_expired
        )
        return restored, before

    def reply(done: tuple[list[PathDifference], int]) -> Json[MomentReply]:
        restored, before = done
        listed_changes = _sorted_by_path([*restored, *unknown])
        result = build_reply(listed_changes, listed_changes, before, _MAX_LISTED)
        return json_response(replace(result, damaged=damaged or UNSET))

    ready = await call.run_queued(partial(node.repository.run_detached, operation, call.intent))
    return await call.commit(lambda by: node.repository.commit(ready, by, alone=True), reply)


async def _find_damaged_replaced(call: Call, found: Sequence[PathDifference]) -> dict[str, str]:
    """Read the current versions that a restore replaces. Return the ids of the damaged ones."""
    files = {one.path: one.now for one in found if one.is_known and one.now and one.now.is_file}
    damaged = await read_replaced_contents(call, lambda: (one.content for one in files.values()))
    ids = ((path, one.id) for path, one in files.items() if one.content in damaged)
    return dict(islice(ids, _MAX_LISTED))


def _skipped_temporary(
    view: View, path: TreePath, when_ms: int, access: KeyAccess, found: Sequence[PathDifference]
) -> list[str]:
    """Name the temporary files that were deleted since a time, and are not among ``found``."""
    listed = {one.path for one in found}
    trash = Trash(Whereabouts(view, with_temporary_names(view, access)))
    skipped = (
        one.path
        for one in trash.readable(path, with_moves=False)
        if is_temporary(one.path)
        and one.version.created <= when_ms < one.version.updated
        and one.path not in listed
    )
    return list(islice(skipped, _MAX_LISTED))


async def _disconnected_peers(call: Call) -> list[str]:
    """Return the names of the peers from which no changes arrive now."""
    return [
        peer.name or f"node {peer.node_id}"
        for peer in await peer_states(call.node)
        if not peer.enabled or peer.state != ConnectionState.ACTIVE.value
    ]


def _short_retention_paths(call: Call, path: TreePath) -> list[str]:
    """Return the path, or else its subfolders, where replaced versions expire quickly."""
    repository = call.node.repository

    def is_unversioned(one: TreePath) -> bool:
        return 1000 * repository.version_retention_s(one) < HOUR_MS

    if is_unversioned(path):
        return [path]
    inside = (one for one in repository.policies.table.configured if is_inside(one, path))
    return [one for one in inside if is_unversioned(one) and call.caller.access.may_read(one)]


def _sorted_by_path(found: Sequence[PathDifference]) -> list[PathDifference]:
    return sorted(found, key=lambda one: to_key(one.path))


def _point_in_time_reply(
    path: TreePath,
    when_ms: int,
    private: Sequence[str],
    blocked: Container[str],
    found: Sequence[PathDifference],
    rest: Sequence[PathDifference],
    before: int | None,
    limit: int,
) -> MomentReply:
    """Build the response from the differences, listing the first page of ``rest``."""
    page = rest[:limit]
    changed = sum(one.is_known for one in found)
    return MomentReply(
        restored=before is not None,
        path=path,
        at=when_ms,
        changed=changed,
        changes=[_point_in_time_change(one) for one in page if one.is_known],
        unknown=[one.path for one in page if not one.is_known],
        before=before,
        stays=len(found) - changed,
        next=page[-1].path if len(rest) > len(page) else None,
        private=[*private] or UNSET,
        blocked=[one.path for one in page if one.path in blocked] or UNSET,
    )


def _point_in_time_change(difference: PathDifference) -> PointInTimeChange:
    if difference.was is None:
        return PointInTimeChange(path=difference.path, change="gone")
    return PointInTimeChange(
        path=difference.path,
        change="back" if difference.now is None else "older",
        version=difference.was.id,
        size=difference.was.content.size,
        written_at=difference.written,
        kind=kind_name(difference.was.kind),
        was_at=difference.was_at,
        others=[version.id for version in difference.others],
    )
