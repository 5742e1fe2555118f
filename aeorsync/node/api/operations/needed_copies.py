"""Decides which of a client's copies the node needs, because it has lost a part of that version.

Only the history of each copy's path is read. An error fails the request, because a client gives up
every copy that the answer omits.
"""

import sys
from collections.abc import Iterable
from functools import cache

from aeorsync.core.auth.access import Access
from aeorsync.core.paths import parse, to_key
from aeorsync.core.versions import Content, Version
from aeorsync.node.storage.commit.replaced_versions import past_versions
from aeorsync.node.storage.maintenance.scrub import list_file_chunks, read_whole_file
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.history import find_earlier_version, history
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree.views import is_system_key
from aeorsync.wire.damaged import HeldCopy


def filter_needed(
    repository: Repository, held: Iterable[HeldCopy], access: Access
) -> list[HeldCopy]:
    """Return the copies of damaged versions that a caller may read. Blocking."""
    lost = frozenset(repository.lost_chunks.list_to_fetch(sys.maxsize))
    has_lost_packs = repository.placement.has_lost_packs  # whose chunks are not recorded as lost
    if not (lost or has_lost_packs):
        return []

    @cache
    def is_damaged(content: Content) -> bool:
        chunks = set(list_file_chunks(repository, content))
        lacking = repository.missing_chunks(chunks) if has_lost_packs else chunks & lost
        # Reading it reveals all that it lacks, so the client sends everything at once.
        return bool(lacking) and not read_whole_file(repository, content)

    return [one for one in held if any(map(is_damaged, _find_contents(repository, one, access)))]


def _find_contents(repository: Repository, copy: HeldCopy, access: Access) -> set[Content]:
    """Return how a copy's version is stored, unless it is hidden, purged or no longer kept."""
    path = parse(copy.path)
    if is_system_key(to_key(path)):
        return set()

    def select(versions: Iterable[Version]) -> set[Content]:
        return {
            one.content
            for one in versions
            if one.is_file
            and (one.id == copy.version or one.content.hash.hex() == copy.content_hash)
        }

    if not access.may_read(path):
        with repository.view() as view:  # the caller's share may have been renamed since
            whereabouts = Whereabouts(view, access)
            return select(
                past.version
                for past in past_versions(view, path)
                if whereabouts.could_read(path, past.until, past.version.created)
            )
    known = history(repository, path, access)
    found = select(one.version for one in known.past) | select(one.version for one in known.steps)
    if found or not copy.version:
        return found
    with repository.view() as view:  # the history omits the duplicates that a move leaves
        earlier = find_earlier_version(view, path, copy.version, access)
    return select([earlier] if earlier else [])
