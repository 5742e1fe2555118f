"""Decides which entries match a query and are visible to its caller.

A caller with rules sees the files and symlinks that it may both list and read, and the folders
that it may enter. The most selective tests run first, because a walk tests every entry.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import Final, Literal, Self

from aeorsync.core.auth.access import Access
from aeorsync.core.file_types import bare_media_type
from aeorsync.core.globs import Glob, check_match_cost
from aeorsync.core.hashing import content_hash
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Kind, Version, decode_entry
from aeorsync.errors import BadRequestError
from aeorsync.node.api.files.listing import is_selected, parse_glob
from aeorsync.node.api.request.permissions import is_listed
from aeorsync.node.storage.tree.views import Child, key_range_inside
from aeorsync.runtime.blocking import raise_if_cancelled
from aeorsync.wire.bodies import RequestBody

NumericField = Literal["size", "mtime", "created_at", "updated_at"]
NUMERIC_FIELDS: Final[dict[NumericField, Callable[[Version], int]]] = {
    "size": lambda version: version.content.size,
    "mtime": lambda version: version.mtime // NS_PER_MS,
    "created_at": lambda version: version.created,
    "updated_at": lambda version: version.updated,
}
"""The fields that can be filtered and sorted, with the values that listings show."""
_KINDS: Final = {"file": Kind.FILE, "folder": Kind.DIRECTORY, "symlink": Kind.SYMLINK}


class Between(RequestBody):
    """An inclusive range of numbers.

    Attributes:
        min: The minimum, or None for no limit.
        max: The maximum, or None for no limit.
    """

    min: int | None = None
    max: int | None = None


class QueryRequest(RequestBody):
    """A file query. An entry must satisfy all given conditions.

    Attributes:
        path: The folder to search, at any depth.
        glob: A glob that is matched against the whole path if it contains a slash, otherwise
            against the name.
        type: ``file``, ``folder``, ``symlink``, or a media type pattern such as ``text/*``.
        size: Size in bytes. If set, only files match.
        mtime: Modification time of the content, as reported by its writer.
        created_at: When the path was first created.
        updated_at: When the current version was accepted.
        sort: The sort key. ``name`` sorts by path, like a paginated listing. Other keys sort by
            value, then by path.
        order: Ascending or descending.
        limit: Maximum number of entries, from 1 to 10,000.
        after: `next` from the previous page.
    """

    path: str = "/"
    glob: str | None = None
    type: str | None = None
    size: Between | None = None
    mtime: Between | None = None
    created_at: Between | None = None
    updated_at: Between | None = None
    sort: Literal["name", "size", "mtime", "created_at", "updated_at"] = "name"
    order: Literal["asc", "desc"] = "asc"
    limit: int | None = None
    after: str | None = None


@dataclass(frozen=True, slots=True)
class FileQuery:
    """A parsed query, with the permissions of its caller."""

    folder: TreePath
    glob: Glob | None  # pattern for paths or names; None matches all
    kind: Kind | None  # the kind of entries; None for all
    # Lowercase pattern for the media types of files. None matches all.
    media_type: Glob | None
    ranges: tuple[tuple[NumericField, float, float], ...]  # fields with their minimum and maximum
    access: Access
    _first_key: bytes = field(init=False, repr=False)
    _stop_key: bytes | None = field(init=False, repr=False)

    def __post_init__(self) -> None:
        first, stop = key_range_inside(to_key(self.folder))
        object.__setattr__(self, "_first_key", first)
        object.__setattr__(self, "_stop_key", stop)

    @classmethod
    def read(cls, request: QueryRequest, folder: TreePath, access: Access) -> Self:
        """Parse a request whose folder has been resolved."""
        glob, kind = request.glob, _KINDS.get(request.type or "")
        media_type = request.type if kind is None else None
        if media_type is not None and "/" not in media_type:
            raise BadRequestError(f"type must be {', '.join(_KINDS)} or a media type like text/*")
        if request.size is not None and kind not in {None, Kind.FILE}:
            raise BadRequestError("size selects only files: omit size or type")
        media = Glob.parse(media_type.lower()) if media_type else None
        check_match_cost([media] if media else [])
        bounds: dict[NumericField, Between | None] = {
            name: getattr(request, name) for name in NUMERIC_FIELDS
        }
        return cls(
            folder=folder,
            glob=parse_glob(glob) if glob else None,
            kind=Kind.FILE if request.size or media_type else kind,
            media_type=media,
            ranges=tuple(
                (name, -inf if one.min is None else one.min, inf if one.max is None else one.max)
                for name, one in bounds.items()
                if one is not None
            ),
            access=access,
        )

    @property
    def digest(self) -> bytes:
        """A 32-byte hash that is equal for equal queries by callers with equal rules."""
        globs = [glob and glob.text for glob in (self.glob, self.media_type)]
        conditions = (self.folder, globs, self.kind, self.ranges)
        return content_hash(repr(conditions).encode() + self.access.digest)

    def sorts_after_folder(self, key: bytes) -> bool:
        """Whether a key sorts after everything in the folder."""
        return self._stop_key is not None and key >= self._stop_key

    def match_entry(self, key: bytes, data: bytes | None) -> Child | None:
        """Return an entry if it matches and is visible. ``data`` is None for a missing entry."""
        raise_if_cancelled()
        if data is None or key < self._first_key or self.sorts_after_folder(key):
            return None
        if self.glob is not None and not is_selected(from_key(key), self.glob):
            return None
        entry = decode_entry(data)
        visible = visible_versions(entry)
        if not self._matches_version(visible.winner):
            return None
        row = Child(from_key(key), entry, visible)
        return row if is_selected(row.path, None) and self._is_visible(row) else None

    def _matches_version(self, version: Version) -> bool:
        if self.kind is not None and version.kind != self.kind:
            return False
        # Avoid a generator, because this runs for every entry of a tree.
        for name, minimum, maximum in self.ranges:
            if not minimum <= NUMERIC_FIELDS[name](version) <= maximum:
                return False
        if self.media_type is None:
            return True
        return self.media_type.matches(bare_media_type(version.media_type))

    def _is_visible(self, row: Child) -> bool:
        if self.access.is_unrestricted:
            return True
        return is_listed(self.access, row.path, row.kind) and (
            row.kind == Kind.DIRECTORY or self.access.may_read(row.path)
        )
