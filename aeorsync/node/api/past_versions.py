"""Describes past and discarded versions, and reads the versions that a restore exchanges."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import Final

from aeorsync.core.auth.access import Access
from aeorsync.core.merge import discarded_versions
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.plurals import join_first
from aeorsync.core.versions import Content, Entry, Version, kind_name
from aeorsync.errors import (
    CorruptError,
    NotFoundError,
    PreconditionError,
    StaleError,
    UnavailableError,
)
from aeorsync.node.api.bodies.streaming import with_recovery
from aeorsync.node.api.state.damaged_files import SHARED_REUSE_S
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.state.readings import Reading, Readings
from aeorsync.node.api.web.endpoint import Call, text_header
from aeorsync.node.storage.changes.resolve import pick_version
from aeorsync.node.storage.commit import replaced_versions
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import live_versions
from aeorsync.node.storage.commit.resolved_conflicts import PastVersion, discarded_version_key
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.node.storage.maintenance.scrub import read_whole_file
from aeorsync.runtime import blocking, command_lines
from aeorsync.wire.conflicts import RetainedVersion
from aeorsync.wire.headers import READING_HEADER

READING: Final = text_header(
    READING_HEADER,
    "Any id. The node then answers BUSY while it reads content; repeat the request.",
)
_BATCH_SIZE = 200
_MAX_NAMED_FILES = 5


def with_discarded_versions[T](
    draft: Draft, path: TreePath, operation: Callable[[Draft], T], access: Access
) -> tuple[T, list[RetainedVersion]]:
    """Run an operation in the writer thread and return the versions that it discards.

    No versions are returned to a caller that may not read the path.
    """
    key = to_key(path)
    before = draft.entry(key)
    done = operation(draft)
    if before is None or (after := draft.entry(key)) is None or not access.may_read(path):
        return done, []
    return done, retained_versions(draft, path, discarded_versions(before, after))


def retained_versions(
    draft: Draft, path: TreePath, replaced: Iterable[Version]
) -> list[RetainedVersion]:
    """Return the replaced versions that the current operation retains for a restore."""
    return [
        describe_past_version(path, PastVersion(one, draft.now_ms, "given up"))
        for one in replaced
        if _is_retained(draft, to_key(path), one)
    ]


def _is_retained(draft: Draft, key: bytes, version: Version) -> bool:
    record_keys = (
        replaced_versions.replaced_version_key(key, version),
        discarded_version_key(key, version.id),
    )
    return any(
        record_key is not None and draft.entry(record_key) is not None
        for record_key in record_keys
    )


def describe_past_version(path: TreePath, found: PastVersion) -> RetainedVersion:
    """Return the description of a past version, and how to restore it."""
    version = found.version
    return RetainedVersion(
        version=version.id,
        kind=kind_name(version.kind),
        size=version.content.size,
        content_hash=version.content.hash.hex(),
        mtime=version.mtime // 1_000_000,
        written_at=found.arrived_ms,
        given_up_at=found.until,
        end=found.end,
        restore=f"aeorsync restore {command_lines.quote_posix(path)} --version {version.id}",
    )


async def require_contents(
    call: Call, find: Callable[[], Iterable[tuple[TreePath, Content]]]
) -> None:
    """Read the files that ``find`` returns, and fail with the paths of the unreadable ones."""
    await resume_reading(call)
    files = await blocking.run(lambda: list(find()))
    if unreadable := await find_unreadable_contents(call, [content for _, content in files]):
        raise content_unavailable_error({path for path, one in files if one in unreadable})


async def require_kept_side(
    call: Call, path: TreePath, pick: str, instead_of: str | None = None
) -> Callable[[Draft], None]:
    """Read the side of a conflict that is to replace another one, by default all others.

    Returns a check for the writer thread, which fails if that has become another content.
    """
    repository = call.node.repository

    def content_to_read(entry: Entry | None) -> Content | None:
        visible = live_versions(entry)
        if not (entry and visible and repository.apply_conflict_policy(path, visible).losers):
            return None
        try:
            kept = pick_version(path, entry, pick)
            others = [pick_version(path, entry, instead_of)] if instead_of else visible.sides
        except NotFoundError:
            return None  # the decision reports that
        replaces_content = any(not one.deleted and one.content != kept.content for one in others)
        return kept.content if kept.is_live_file and replaces_content else None

    def find() -> Content | None:
        with repository.view() as view:
            return content_to_read(view.entry_at(path))

    content = await blocking.run(find)
    if content is not None and await find_unreadable_contents(call, [content]):
        # Synced folders report this status for the one path. After a 409, they would delete the
        # other side, and a 503 would end their pass.
        raise PreconditionError(
            f"the version of {path} that would remain is damaged, or only on a node that is "
            "offline; nothing was changed. Sync a device or node that has it, or keep another "
            "version"
        )

    def check(draft: Draft) -> None:
        if content_to_read(draft.entry_at(path)) not in {None, content}:
            raise StaleError(f"the conflict at {path} has changed; nothing was changed")

    return check


async def resume_reading(call: Call) -> Reading:
    """Return what the request's operation has read. Raise `BusyError` while that continues."""
    name = call.request.headers.get(READING_HEADER)
    reading = call.node.feature_state(Readings).open(call.caller.owner, name)
    await reading.wait()
    return reading


async def find_unreadable_contents(call: Call, contents: Iterable[Content]) -> set[Content]:
    """Read contents, and return those that neither this node nor a reachable peer has intact.

    Every restore does this first, because the index does not know what a disk has damaged.
    """
    distinct = list(dict.fromkeys(contents))
    if not distinct:
        return set()
    node, reading = call.node, await resume_reading(call)
    read_earlier = [one for one in distinct if reading.is_intact.get(one)]
    if unread := [one for one in distinct if one not in reading.is_intact]:
        await reading.run(_read_contents(node, reading, unread), sum(one.size for one in unread))
    lost_since = await fetch_missing_contents(node, lambda: read_earlier)
    return {one for one in distinct if not reading.is_intact[one]}.union(lost_since)


async def _read_contents(node: Node, reading: Reading, contents: Sequence[Content]) -> None:
    unreadable = set(await fetch_missing_contents(node, lambda: contents))
    for content in contents:
        if content not in unreadable:
            try:
                await with_recovery(node, node.repository.check_content, content)
            except CorruptError:
                unreadable.add(content)
        reading.is_intact[content] = content not in unreadable
        reading.read_bytes += content.size


async def read_replaced_contents(
    call: Call, find: Callable[[], Iterable[Content]]
) -> set[Content]:
    """Read what a restore replaces, so that devices learn of damage before they drop their copies.

    Return the damaged contents. They do not stop the restore, which may be meant to repair it.
    """
    reading = await resume_reading(call)
    contents = await blocking.run(lambda: dict.fromkeys(find()))
    if unread := [one for one in contents if one not in reading.replaced]:
        work = _read_replaced(call.node, reading, unread)
        await reading.run(work, sum(one.size for one in unread))
    return {one for one in contents if not reading.replaced[one]}


async def read_current_file(call: Call, path: TreePath) -> None:
    """Do `read_replaced_contents` for the versions at one path."""

    def find() -> list[Content]:
        with call.node.repository.view() as view:
            entry = view.live_entry(path)
        return [one.content for one in entry.versions if one.is_live_file] if entry else []

    await read_replaced_contents(call, find)


async def _read_replaced(node: Node, reading: Reading, contents: Sequence[Content]) -> None:
    for content in contents:
        reading.replaced[content] = await blocking.run(read_whole_file, node.repository, content)
        reading.read_bytes += content.size
    if node.repository.store.is_shared and not all(map(reading.replaced.get, contents)):
        await asyncio.sleep(SHARED_REUSE_S)  # until all its processes know


async def fetch_missing_contents(
    node: Node, find: Callable[[], Iterable[Content]]
) -> list[Content]:
    """Fetch missing contents from peers. Return those that no reachable node has."""
    missing = await blocking.run(lambda: list(_incomplete_contents(node, find())))
    if missing:
        with suppress(UnavailableError):
            await node.member.snapshot_trees.fetch_contents(missing)
        missing = await blocking.run(lambda: list(_incomplete_contents(node, missing)))
    return missing


def _incomplete_contents(node: Node, contents: Iterable[Content]) -> Iterator[Content]:
    """Yield the contents that are incomplete on this node. Pin the others for a day."""
    rest = iter(contents)
    while batch := list(islice(rest, _BATCH_SIZE)):
        if _lacks_chunks(node, batch):
            yield from (content for content in batch if missing_chunks(node, content))


def _lacks_chunks(node: Node, contents: Sequence[Content]) -> bool:
    try:
        return bool(node.repository.touch_file_chunks(contents)[0])
    except LostChunkError:  # a list of chunks is damaged
        return True


def missing_chunks(node: Node, content: Content) -> list[bytes]:
    """Return the ids of chunks of a file that this node lacks or cannot read. Blocking."""
    try:
        return [*node.repository.chunks_to_fetch([content])[0]]
    except LostChunkError as error:
        return [*error.chunks]


def content_unavailable_error(paths: Collection[str]) -> UnavailableError:
    """Return the error for a restore of files whose content no reachable node has intact."""
    return UnavailableError(
        "no reachable node has the content to restore "
        f"{join_first(sorted(paths), _MAX_NAMED_FILES)}; nothing was changed. If a node is "
        "offline, try again when it is back. Otherwise it is damaged, or is an old version "
        "that is removed when disk space is low; use another version, or a backup"
    )
