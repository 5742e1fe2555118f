"""Stores the properties that the apps set on a file, on this node only.

    property                                stored as
    --------                                ---------
    favorite, other half of a live photo    dead properties, which follow moves
    creation time                           a local record, by file id
    SHA-1                                   a local record, by ETag, so that it is never outdated

Nearly every upload has one of the last two. As dead properties, they would fill the quota, and
renaming a folder would rewrite them all.
"""

from collections import defaultdict
from functools import cached_property
from itertools import chain
from typing import Final

from aeorsync.core.auth import tokens
from aeorsync.core.auth.access import Op
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import ROOT, TreePath, ancestors, from_key
from aeorsync.node.adapters.nextcloud.calls import xml_text
from aeorsync.node.adapters.nextcloud.file_ids import ARRIVALS, FileIds, forget_moves, format_id
from aeorsync.node.api.dav.dead_properties import DeadProperties, PropertyRecord
from aeorsync.node.api.dav.resources import Resource, dav_etag
from aeorsync.node.api.dav.xml_documents import parse_document
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.store.local_records import TEXT, LocalRecordMap
from aeorsync.node.storage.tree.items import IMPLICIT

FAVORITE: Final = "{http://owncloud.org/ns}favorite"
LIVE_PHOTO: Final = "{http://nextcloud.org/ns}metadata-files-live-photo"
CHECKSUMS: Final = LocalRecordMap("app checksums", TEXT)
CREATION_TIMES: Final = LocalRecordMap("app creation times", TEXT)


def forget_deleted_files(node: Node) -> None:
    """Remove the properties that no current file has, and the records of moves. Blocking."""
    dead = DeadProperties(node, Caller(tokens.ROOT))
    dead.remove_unused(dead.records_under(ROOT))
    remove_unused_records(node, with_trash=False)
    forget_moves(node.repository)


def remove_unused_records(node: Node, *, with_trash: bool = True) -> None:
    """Remove the checksums, creation times and moves that no file or folder needs. Blocking.

    ``with_trash`` keeps those of deleted files while the tree has their tombstones.
    """
    store = node.repository
    # Every record counts as unused until the walk finds its file. The names are read before the
    # view is opened, so that a concurrent upload keeps its records.
    unused_checksums = set(store.list_records(CHECKSUMS.space))
    unused_creation_times = set(store.list_records(CREATION_TIMES.space))
    unused_moves = set(store.list_records(ARRIVALS.space))
    with store.view() as view:
        ids = FileIds(node, view)
        folders = set[TreePath]()
        entries = chain(view.walk(), view.tombstones()) if with_trash else view.walk()
        for key, data in entries:
            if not (unused_checksums or unused_creation_times or unused_moves):
                return
            path, version = from_key(key), decode_winner(data)
            unused_checksums.discard(dav_etag(version))
            if unused_creation_times or unused_moves:
                unused_creation_times.discard(format_id(ids.of(path, version.created)))
                folders.update(ancestors(path))
        # Computing an id adds the moves on which it depends to `ids.arrivals`. The folders need
        # this too: a folder may have no entry, and more moves than its files.
        for folder in folders:
            ids.of(folder, IMPLICIT)
    unused_moves.difference_update(ids.arrivals)
    for space, names in (
        (CHECKSUMS.space, unused_checksums),
        (CREATION_TIMES.space, unused_creation_times),
        (ARRIVALS.space, unused_moves),
    ):
        for name in names:
            store.set_record(space, name, None)


class AppProperties:
    """The properties as the caller of one request sees them. The methods block."""

    def __init__(self, call: Call) -> None:
        self._call = call

    def favorites(self) -> list[TreePath]:
        """Return the server's paths of the person's favorites that the caller may see."""
        self.dead.remove_unused(self.dead.records_under(ROOT))  # this also follows moved files
        return [
            record.path
            for record in self.dead.records_under(ROOT)
            if self.dead.is_favorite(record.path, record.value)
            if self._call.caller.access.may_know_exists(record.path)
        ]

    def is_favorite(self, resource: Resource) -> bool:
        """Whether the caller's person has marked a resource."""
        self.follow_moves(resource)
        return self.dead.is_favorite(resource.path, resource.created)

    def live_photo(self, resource: Resource) -> str | None:
        """Return the name of the other half of a live photo, escaped for XML."""
        self.follow_moves(resource)
        stored = self.dead.get(resource.path, resource.created).get(LIVE_PHOTO)
        if not stored:
            return stored
        return xml_text(parse_document(stored.encode()).text or "")

    def checksum(self, resource: Resource) -> str | None:
        """Return the checksum of a file, if it is known."""
        if resource.version is None or resource.is_folder:
            return None
        checksum = CHECKSUMS.at(dav_etag(resource.version)).read(self._call.node.repository)
        return checksum if self._call.caller.access.may(resource.path, Op.READ) else None

    def follow_moves(self, resource: Resource) -> None:
        """Fetch the dead properties of a resource from its old path, if another route moved it."""
        for created in (resource.created, IMPLICIT):
            if records := self._unchecked_records.pop(created, None):
                self.dead.remove_unused(records)  # this also follows moved files

    @cached_property
    def dead(self) -> DeadProperties:
        """The store of the dead properties."""
        return DeadProperties(self._call.node, self._call.caller)

    @cached_property
    def _unchecked_records(self) -> dict[int, list[PropertyRecord]]:
        """The records left for `follow_moves`, by creation time. A move preserves that time."""
        records = defaultdict(list)
        for record in self.dead.records_under(ROOT):
            records[record.value].append(record)
        return records
