"""Selects the old versions whose content a pushing peer uploads together with their records.

A node cannot fetch history from a peer behind NAT (`cluster.placement.history_fetcher`). It
therefore requests each version that another author replaced, which the history protects
(`storage.maintenance.thinning`). The page waits for these. The saves that an author replaced with
their own are not requested, because uploading each of them would delay the current files.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from itertools import pairwise
from operator import attrgetter

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import from_key
from aeorsync.core.versions import Content, Entry, Version, encode_entry
from aeorsync.node.cluster.pull.lookup import RESERVE_DIVISOR, ChunkLookup, SpaceCheck
from aeorsync.node.cluster.pull.plan import IncomingEntry
from aeorsync.node.storage.commit.replaced_versions import parse
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.snapshot_records import REPLACED, history_owner_key


def list_history_chunks(
    repository: Repository, items: Collection[IncomingEntry], missing: Iterable[bytes]
) -> list[bytes]:
    """Return the next chunks to request for the old versions in an offer. Blocking.

    Versions that need a chunk in ``missing``, which the sender lacks, are left out.
    """
    contents = _list_overwritten_contents(repository, items)
    absent = contents - repository.stored_contents(contents)
    if not absent:
        return []
    disk = repository.store.disk_space
    room = disk.available_bytes() - disk.total() // RESERVE_DIVISOR
    fitting: list[Content] = []
    for content in sorted(absent, key=attrgetter("size", "hash")):
        if content.size <= room:
            room -= content.size
            fitting.append(content)
    lost = dict.fromkeys(missing, "the sender lacks it")
    return list(ChunkLookup().find(repository, fitting, lost, SpaceCheck(repository)).wanted)


def _list_overwritten_contents(
    repository: Repository, items: Collection[IncomingEntry]
) -> set[Content]:
    """Return the files that belong here and that another author replaced."""
    replaced = defaultdict[bytes, list[Version]](list)
    for item in items:
        past = parse(item.key, encode_entry(item.entry)) if is_history(item) else None
        if past is not None and past.version.is_file:
            replaced[history_owner_key(item.key)].append(past.version)
    offered = {item.key: item.entry for item in items if item.key in replaced}
    with repository.view() as view:
        return {
            version.content
            for key, versions in replaced.items()
            if repository.placement.is_placed_here(key)
            and repository.version_retention_s(from_key(key))
            for version in _replaced_by_others(versions, offered.get(key) or view.entry(key))
        }


def is_history(item: IncomingEntry) -> bool:
    """Whether an entry is the record of a replaced version."""
    return item.key.startswith(REPLACED)


def _replaced_by_others(replaced: list[Version], current: Entry | None) -> list[Version]:
    """Return the versions of one path that are followed by a version of another author."""
    versions = sorted(replaced, key=attrgetter("stamp"))
    if current is not None:
        versions.append(visible_versions(current).winner)
    return [
        old for old, new in pairwise(versions) if (old.author, old.node) != (new.author, new.node)
    ]
