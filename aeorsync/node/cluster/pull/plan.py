"""Classifies a page of a peer's entries as new, invalid or already known.

New entries change something locally. Invalid entries become *problems*: they are not stored, and
the other entries are still applied. This module only reads.
"""

from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.dicts import without_keys
from aeorsync.core.globs import Filter
from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import new_versions, visible_versions
from aeorsync.core.paths import ROOT, parse_key
from aeorsync.core.replication.knowledge import Knowledge, is_tombstone, knows_all_versions
from aeorsync.core.start_times import predates_start
from aeorsync.core.versions import Content, Entry, Version, contents_of, parse_entry
from aeorsync.errors import DECODE_ERRORS, AeorError, BadRequestError, CorruptError
from aeorsync.node.cluster.feed import NO_FILTER, key_matches_filter
from aeorsync.node.cluster.pull.downloads import FailedFiles
from aeorsync.node.cluster.pull.fetch import MIN_DELTA_FILE_SIZE
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.runtime.redact import format_tree_key
from aeorsync.wire import limits
from aeorsync.wire.limits import KIB, MAX_PAGE
from aeorsync.wire.sync import KeyedEntry

MAX_RECORD_BYTES: Final = 64 * KIB
"""Maximum size of a system record; a larger file in that namespace belongs to a fork."""
TreeKeys = tuple[bytes, ...]
_decode_items = msgspec.msgpack.Decoder(list[KeyedEntry]).decode


class Problem(msgspec.Struct, frozen=True):
    """An entry that was rejected, with the reason."""

    path: str
    text: str


class IncomingEntry(msgspec.Struct, frozen=True):
    """A peer's entry that changes something locally."""

    key: bytes
    entry: Entry
    contents: tuple[Content, ...]  # files that its new versions need and this node may lack
    # The file that this node has at that path now, as a base for deltas; None without one.
    delta_base: Content | None = None
    local_contents: tuple[Content, ...] = ()  # all files in this node's entry of that key
    # New files whose content belongs on other nodes: only their manifests are needed.
    elsewhere: tuple[Content, ...] = ()


class PullPlan(msgspec.Struct, frozen=True):
    """The classified entries of one page."""

    entries_sent: int  # number of entries the peer sent
    new_entries: list[IncomingEntry]
    problems: list[Problem]

    @property
    def local_contents(self) -> set[Content]:
        """The local files at these paths, which were verified when they were stored."""
        return {content for item in self.new_entries for content in item.local_contents}

    @property
    def needed_contents(self) -> dict[Content, bytes]:
        """The distinct files that the new entries need, each with one of its tree keys."""
        return {content: item.key for item in self.new_entries for content in item.contents}

    @property
    def cluster_record_contents(self) -> set[Content]:
        """The needed files that are records of the cluster: small, and needed by every node."""
        ours = (item.contents for item in self.new_entries if is_system_key(item.key))
        return {
            content
            for contents in ours
            for content in contents
            if content.size <= MAX_RECORD_BYTES
        }


class ApplicablePlan(msgspec.Struct, frozen=True):
    """The part of a plan that can be applied."""

    new_entries: list[IncomingEntry]  # entries whose chunks are all here
    problems: list[Problem]  # problems of the plan, and entries whose files could not be fetched
    chunks: int = 0
    bytes: int = 0  # size of the fetched chunks as transferred
    # Free bytes needed for the smallest file that did not fit on this node's disk; 0 if all
    # fitted.
    space_needed: int = 0
    failed_keys: TreeKeys = ()  # of the entries whose files could not be fetched


def make_plan(
    repository: Repository, parts: Sequence[bytes], wanted: Filter = NO_FILTER
) -> PullPlan:
    """Classify the entries of a page as new, invalid or already known. Blocking.

    Entries that ``wanted`` excludes are skipped, even if the peer sent them. Raises
    BadRequestError if the page is not a list of entries, or is too long.
    """
    entry_count = 0
    news: list[IncomingEntry] = []
    problems: list[Problem] = []
    known = repository.known_versions()
    with repository.view() as view:
        for part in parts:
            items = _parse_items(part)
            entry_count += len(items)
            if entry_count > MAX_PAGE:
                raise BadRequestError(f"a page of changes holds more than {MAX_PAGE} entries")
            for key, data in items:
                try:
                    item = _classify_entry(repository, view, known, key, data, wanted)
                except AeorError as error:
                    problems.append(Problem(format_tree_key(key), error.message))
                else:
                    if item is not None:
                        news.append(item)
    return PullPlan(entry_count, news, problems)


def exclude_failed_files(
    repository: Repository, plan: PullPlan, failed: FailedFiles
) -> ApplicablePlan:
    """Return the part of a plan that can be applied without the failed files. Blocking."""
    failed = _blocking_failures(repository, plan, failed)
    news: list[IncomingEntry] = []
    problems = list(plan.problems)
    failed_keys: list[bytes] = []
    for item in plan.new_entries:
        reason = next((failed[c] for c in item.contents if c in failed), None)
        if reason is None:
            news.append(item)
        else:
            problems.append(Problem(format_tree_key(item.key), reason))
            failed_keys.append(item.key)
    return ApplicablePlan(news, problems, failed_keys=tuple(failed_keys))


def _blocking_failures(repository: Repository, plan: PullPlan, failed: FailedFiles) -> FailedFiles:
    """Return the failed files, except those that are only temporarily absent.

    If a folder limits its copies, the sender of an entry need not have the file. The entry is then
    accepted anyway, and the file is fetched from its holders later (`storage.commit.sweep_guard`).
    """
    placement = repository.placement
    if not (failed and placement.is_limited):
        return failed
    everywhere = {
        content
        for item in plan.new_entries
        if not placement.is_limited_at(item.key)
        for content in item.contents
    }
    absent = {c for c in failed if c not in everywhere and _lacks_chunks(repository, c)}
    return without_keys(failed, absent)


def _lacks_chunks(repository: Repository, content: Content) -> bool:
    """Return whether a file lacks chunks here, but is not known to break any rule."""
    try:
        return bool(repository.chunks_to_fetch([content])[0])
    except CorruptError:
        return False


def _parse_items(part: bytes) -> list[KeyedEntry]:
    try:
        return _decode_items(part)
    except DECODE_ERRORS as error:
        raise BadRequestError(f"a page of changes is not a list of entries: {error}") from error


def _classify_entry(
    repository: Repository, view: View, known: Knowledge, key: bytes, data: bytes, wanted: Filter
) -> IncomingEntry | None:
    """Return what a peer's entry changes here; None if it changes nothing or is not wanted.

    AeorError if the key or the entry breaks a rule.
    """
    path = parse_key(key, allow_system=True)
    if path == ROOT:
        raise BadRequestError("the root cannot be an entry")
    if not key_matches_filter(wanted, key):
        return None
    entry = parse_entry(data)
    ours = view.entry(key)
    start_ms = None if is_system_key(key) else wanted.start_ms
    if ours is None and start_ms is not None and predates_start(entry, start_ms):
        return None
    fresh = new_versions(ours, entry)
    if not fresh or (ours is None and is_tombstone(entry) and knows_all_versions(known, entry)):
        # Do not re-add a tombstone that all members acknowledged and this node then dropped.
        return None
    if repository.is_too_far_ahead(entry):
        raise BadRequestError("it was written in the future; check the clocks (NTP) of all nodes")
    news = _to_incoming(key, entry, ours, fresh)
    if not news.contents or repository.placement.is_placed_here(key):
        return news
    return replace(news, contents=(), elsewhere=news.contents, delta_base=None)


def _to_incoming(
    key: bytes, entry: Entry, ours: Entry | None, fresh: Sequence[Version]
) -> IncomingEntry:
    """Return the change for an entry whose versions ``fresh`` are new to this node."""
    lacking, held = contents_of(fresh), tuple[Content, ...]()
    if ours is not None:
        held = tuple(set(contents_of(ours.versions)))
        lacking = [content for content in lacking if content not in held]
    for link in (version for version in fresh if version.is_symlink):
        target = link.target.encode()
        if (content_hash(target), len(target)) != (link.content.hash, link.content.size):
            raise BadRequestError("the target of the symlink does not match its hash")
    # Not the limit on new files: what a node has accepted must reach all others.
    if any(content.size > limits.MAX_REPLICATED_FILE for content in lacking):
        raise BadRequestError(f"the file is larger than {limits.MAX_REPLICATED_FILE} bytes")
    return IncomingEntry(
        key, entry, tuple(lacking), _delta_base(ours) if ours and lacking else None, held
    )


def _delta_base(entry: Entry) -> Content | None:
    """Return the file that readers see at an entry, if it is large enough for deltas."""
    shown = contents_of([visible_versions(entry).winner])
    return next((content for content in shown if content.size >= MIN_DELTA_FILE_SIZE), None)
