"""Decides which entries match a query, and which of them its caller may see.

A caller with rules sees the files and symlinks that it may both list and read, and the folders
that it may enter. What most entries fail is asked first, because a walk asks it of all.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import Final, Literal, Self

import msgspec
from blake3 import blake3

from aeorsync.api.files.listing import is_selected, parse_glob
from aeorsync.api.request.permissions import is_shown
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.globs import Glob, require_light
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.versions import Kind, Version, decode_entry
from aeorsync.errors import BadRequestError
from aeorsync.runtime.bridge import wait_for_end
from aeorsync.storage.tree.views import Child, below
from aeorsync.wire.headers import NS_PER_MS

Fact = Literal["size", "mtime", "created_at", "updated_at"]
FACTS: Final[dict[Fact, Callable[[Version], int]]] = {
    "size": lambda version: version.content.size,
    "mtime": lambda version: version.mtime // NS_PER_MS,
    "created_at": lambda version: version.created,
    "updated_at": lambda version: version.updated,
}
"""What can be compared, as listings tell it."""
_KINDS: Final = {"file": Kind.FILE, "folder": Kind.DIRECTORY, "symlink": Kind.SYMLINK}


class Between(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A range of numbers.

    Attributes:
        min: The least; None for no limit.
        max: The greatest; None for no limit.
    """

    min: int | None = None
    max: int | None = None


class QueryRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Which entries to find. All that is said has to be true of each.

    Attributes:
        path: The folder to look in, at any depth.
        glob: Matches the whole path if it has a slash, else the name.
        type: ``file``, ``folder``, ``symlink``, or the media type of files, as ``text/*``.
        size: Bytes; then only files match.
        mtime: When the content changed, as its writer stated.
        created_at: When the path came to be.
        updated_at: When this version was accepted.
        sort: What to sort by. ``name`` sorts by path, as the pages of a listing; others by their
            value, then by path.
        order: Ascending or descending.
        limit: Entries at most: 1 to 10 000.
        after: `next` of the page before.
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
class Question:
    """A query as one caller asks it."""

    folder: TreePath
    glob: Glob | None  # what paths or names have to match; None for all
    kind: Kind | None  # the kind of entries; None for all
    # What the media types of files have to match, in lower case; None for all.
    media_type: Glob | None
    ranges: tuple[tuple[Fact, float, float], ...]  # facts, each with its least and greatest value
    access: Access
    _first: bytes = field(init=False, repr=False)
    _stop: bytes | None = field(init=False, repr=False)

    def __post_init__(self) -> None:
        first, stop = below(to_key(self.folder))
        object.__setattr__(self, "_first", first)
        object.__setattr__(self, "_stop", stop)

    @classmethod
    def read(cls, request: QueryRequest, folder: TreePath, access: Access) -> Self:
        """Read a request whose folder was found."""
        glob, kind = request.glob, _KINDS.get(request.type or "")
        media_type = request.type if kind is None else None
        if media_type is not None and "/" not in media_type:
            raise BadRequestError(f"type must be {', '.join(_KINDS)} or a media type like text/*")
        if request.size is not None and kind not in {None, Kind.FILE}:
            raise BadRequestError("size chooses files: leave out size or type")
        media = Glob.parse(media_type.lower()) if media_type else None
        require_light([media] if media else [])
        among: dict[Fact, Between | None] = {fact: getattr(request, fact) for fact in FACTS}
        return cls(
            folder=folder,
            glob=parse_glob(glob) if glob else None,
            kind=Kind.FILE if request.size or media_type else kind,
            media_type=media,
            ranges=tuple(
                (fact, -inf if one.min is None else one.min, inf if one.max is None else one.max)
                for fact, one in among.items()
                if one is not None
            ),
            access=access,
        )

    @property
    def digest(self) -> bytes:
        """32 bytes that are equal for equal questions of callers with equal rules."""
        globs = [glob and glob.text for glob in (self.glob, self.media_type)]
        asked = (self.folder, globs, self.kind, self.ranges)
        return blake3(repr(asked).encode() + self.access.digest).digest()

    def is_past(self, key: bytes) -> bool:
        """Whether a key lies behind all that is in the folder."""
        return self._stop is not None and key >= self._stop

    def row(self, key: bytes, data: bytes | None) -> Child | None:
        """Return an entry if it matches and the caller may see it; ``data`` is None for none."""
        wait_for_end()
        if data is None or key < self._first or self.is_past(key):
            return None
        if self.glob is not None and not is_selected(from_key(key), self.glob):
            return None
        entry = decode_entry(data)
        sight = visible_versions(entry)
        if not self._has(sight.winner):
            return None
        row = Child(from_key(key), entry, sight)
        return row if is_selected(row.path, None) and self._shows(row) else None

    def _has(self, version: Version) -> bool:
        if self.kind is not None and version.kind != self.kind:
            return False
        # No generator: this is asked of each entry of a tree.
        for fact, least, most in self.ranges:
            if not least <= FACTS[fact](version) <= most:
                return False
        if self.media_type is None:
            return True
        return self.media_type.matches(version.media_type.partition(";")[0].strip().lower())

    def _shows(self, row: Child) -> bool:
        if self.access.is_everything:
            return True
        return is_shown(self.access, row.path, row.kind) and (
            row.kind == Kind.DIRECTORY or self.access.may(row.path, Op.READ)
        )
