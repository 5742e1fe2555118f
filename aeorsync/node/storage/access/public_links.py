"""Finds public links by their secrets, and counts their usage.

    /.aeordb-system/api-keys/<key id>.json                  the link: `core.auth.public_links`
    /.aeordb-system/link-uses/<key id>-<node id>.json       the link's usage on that node

Each node counts usage separately and writes only its own usage records, so no usage record is ever
changed on two nodes.
"""

from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from functools import cached_property
from typing import Final
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core import temporary_names
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.auth.api_keys import JsonRecord, KeyRecord
from aeorsync.core.auth.public_links import NO_ITEM, PublicLink, digest
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Version
from aeorsync.errors import LinkExpiredError, TooLargeError
from aeorsync.node.storage.access import bound_rules
from aeorsync.node.storage.access.bindings import Bindings
from aeorsync.node.storage.access.json_records import RecordSchema, RecordStore
from aeorsync.node.storage.access.key_lookup import KeyLookup
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.records.record_cache import RecordCache
from aeorsync.node.storage.tree.private_folders import is_private_part
from aeorsync.node.storage.tree.views import View

_MAX_RECORD: Final = 1024


class LinkUsage(JsonRecord, frozen=True, kw_only=True):
    """Usage counters of a public link."""

    error_subject = "The usage record of a public link"

    downloads: int = 0
    handed_in: int = 0
    size: int = 0  # total size of the uploads in bytes
    folders: int = 0
    last_used_at: int = 0  # time of last use, in ms since the Unix epoch; 0 if unused

    def __add__(self, other: LinkUsage) -> LinkUsage:
        return LinkUsage(
            downloads=self.downloads + other.downloads,
            handed_in=self.handed_in + other.handed_in,
            size=self.size + other.size,
            folders=self.folders + other.folders,
            last_used_at=max(self.last_used_at, other.last_used_at),
        )


def _merge_link_counters(versions: Sequence[LinkUsage]) -> LinkUsage:
    """Merge counters by maximum, because a copied database continues from the original."""
    fields = LinkUsage.__struct_fields__
    return LinkUsage(**{field: max(getattr(one, field) for one in versions) for field in fields})


_USES: Final = RecordSchema("link-uses", LinkUsage.from_json, _merge_link_counters, _MAX_RECORD)


class PublicLinks:
    """The API keys that are public links. Blocking and thread-safe."""

    def __init__(self, keys: RecordStore[KeyRecord], bindings: Bindings) -> None:
        self._bindings = bindings
        self._repository = keys.repository
        self._keys = keys
        self._uses = RecordStore(keys.repository, _USES)

    @cached_property
    def _cache(self) -> RecordCache[Mapping[str, KeyRecord]]:
        return RecordCache(self._repository, self._keys.schema.path, self._read, {})

    def _read(self) -> Mapping[str, KeyRecord]:
        records = KeyLookup.in_store(self._keys).all_effective()
        return {one.public_link.secret_hash: one for one in records if one.public_link}

    def find(self, secret: str) -> KeyRecord | None:
        """Return the link with this secret, even if it is no longer valid, or None."""
        record = self._cache.current().get(digest(secret))
        return None if record is None else self._bindings.current(record)

    def suspend_inside(self, draft: Draft, directory: TreePath, access: Access) -> None:
        """Suspend the links to the contents of a directory that has been replaced.

        The old files may remain for several more commits, and new files would be mistaken for
        edits.
        """
        keys = self._keys.edit(draft)
        for known in self._cache.current().values():
            if known.public_link is None or not known.public_link.path.startswith(f"{directory}/"):
                continue
            record = keys.get(known.key_id)
            link = known.public_link
            if record is None or record.public_link != link:
                continue
            has_moved = bound_rules.follow_link(record, link, draft) != record
            if not has_moved and access.may(link.path, Op.DELETE):
                suspended = replace(link, thing_created=NO_ITEM)
                keys.put(record.key_id, record.with_public_link(suspended))

    def total_usage(self, key_id: UUID) -> LinkUsage:
        """Return a link's total usage, as reported by all nodes so far."""
        return sum((use for _, use in self._uses.all(f"{key_id}-")), LinkUsage())

    def add_usage(self, draft: Draft, record: KeyRecord, node_id: int, use: LinkUsage) -> None:
        """Count a use of a link on this node, in the commit of a draft.

        Raises `LinkExpiredError` if the link has reached its download limit, and `TooLargeError`
        if it has reached its upload limit.
        """
        link, uses = record.public_link, self._uses.edit(draft)
        if link is not None and (use.downloads or use.handed_in):  # a view uses up nothing
            check_link_limits(link, sum(uses.all(f"{record.key_id}-"), use))
        name = f"{record.key_id}-{node_id}"
        uses.put(name, (uses.get(name) or LinkUsage()) + use)

    def commit_usage(self, record: KeyRecord, node_id: int, use: LinkUsage) -> Future[None]:
        """Count a use of a link in a commit of its own; see `add_usage`."""
        return self._repository.commit(lambda draft: self.add_usage(draft, record, node_id, use))

    def remove_usage_records(self, draft: Draft, names: Sequence[str]) -> None:
        """Remove the usage records of deleted keys."""
        if not names:
            return
        uses, gone = self._uses.edit(draft), set(names)
        for name in uses.names():
            if name.rpartition("-")[0] in gone:
                uses.remove(name)


def check_link_limits(link: PublicLink, use: LinkUsage) -> None:
    """Reject a use that exceeds the limits of a link.

    ``use`` is the total usage, including the current request. Raises `LinkExpiredError` if the
    download limit is exceeded, and `TooLargeError` if an upload limit is exceeded.
    """
    if link.downloads is not None and use.downloads > link.downloads:
        raise LinkExpiredError(
            "this link has reached its download limit; contact the person who sent it"
        )
    if link.hand_in and use.size > link.space:
        raise TooLargeError(
            "this upload exceeds the size limit of the link; contact the person who sent it"
        )
    if use.handed_in + use.folders > link.max_entries:
        raise TooLargeError("this link accepts no more files; contact the person who sent it")


def is_hidden_from_link(view: View, shared: str, path: TreePath, version: Version | None) -> bool:
    """Whether a link to ``shared`` hides a path. Private folders and trash are hidden.

    ``version`` is None for a directory without an entry.
    """
    is_directory = version is None or version.is_folder
    below = path.removeprefix(shared) + "/" * is_directory
    is_trash = temporary_names.is_in_trash(below) or temporary_names.find_other_tool_data(below)
    return bool(is_trash) or is_private_part(view, path, version)
