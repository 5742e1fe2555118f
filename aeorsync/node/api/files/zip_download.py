"""`/files/download`: streams files and folders as one ZIP archive.

    plan      lists every entry that the caller may see, from one view of the tree
    stream    runs `zipfile` in threads, and reads the files as their bytes are sent

Only the archive's index stays in memory until the end. It counts toward the request's memory, and
the number of entries is limited. File sizes are unlimited (ZIP64). The archive preserves
modification times, permission bits, empty folders and symlinks.

    requested path     names in the archive
    /docs/a.txt        a.txt
    /docs              docs/..., with everything in the folder
    /                  everything in the root, without an enclosing folder
    /x/a.txt as well   a (2).txt

*Nothing is extracted outside the target folder*: names come from tree paths, which contain no
``..`` and no empty component. Backslashes and the colon of a drive letter become ``_``, because
they are special on some systems. No entry is below a symlink, even on systems that ignore case or
Unicode composition. Symlinks come last, so no file is written through a symlink of the same name.
"""

import posixpath
import re
import stat
import struct
import zlib
from collections.abc import Generator, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import chain
from typing import Final
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

from starlette.responses import Response, StreamingResponse

from aeorsync.core import paths
from aeorsync.core.auth.access import not_found_error
from aeorsync.core.file_types import bare_media_type
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import ROOT, TreePath, fold_case, name
from aeorsync.core.times import NS_PER_S
from aeorsync.core.versions import Kind, Version, encode_entry
from aeorsync.errors import BadRequestError, TooLargeError
from aeorsync.node.api.bodies.streaming import BlockingFileReader, stream_in_threads
from aeorsync.node.api.files import resolve
from aeorsync.node.api.files.listing import HIDDEN_PREFIX
from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.state.node import Caller
from aeorsync.node.api.web.endpoint import (
    ATTACHMENT,
    FORK,
    SNAPSHOT,
    Audience,
    Call,
    Parameter,
    Revisions,
    Routes,
)
from aeorsync.node.storage.access.public_links import is_hidden_from_link
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.headers import format_attachment
from aeorsync.wire.limits import MIB

_SYMLINK_MODE: Final = stat.S_IFLNK | 0o777
_IMPLICIT_FOLDER_MODE: Final = stat.S_IFDIR | 0o755
"""The mode of an implicit folder, which has no permission bits of its own."""
_DOS_FOLDER_ATTRIBUTE: Final = 0x10
"""The attribute that marks a folder for MS-DOS and Windows."""
_UNIX_TIME: Final = struct.Struct("<2sHBl")
"""Extra field with the time in UTC; the basic field has local time, without a zone."""
# The range of times in a ZIP archive: from 1980 on, and until 2038 in the extra field.
_UNIX_SYSTEM: Final = 3
_MIN_TIMESTAMP_S: Final = 315_619_200
_MAX_TIMESTAMP_S: Final = 2_147_385_600
_MEMBER_COST: Final = 1000
"""Memory per entry in the plan and the index, excluding its name and data."""
_STREAM_COST: Final = 10 * MIB
"""Memory for bytes that are being compressed and sent."""
_FAST_LEVEL: Final = 1
_NO_COMPRESSION: Final = 0
_SAMPLE_BYTES: Final = 65_536  # bytes of a large file that are test-compressed
_COMPRESSED_PREFIXES: Final = ("image/", "video/", "audio/", "font/woff")
_COMPRESSED_TYPES: Final = frozenset(
    f"application/{name}"
    for name in ("gzip", "zip", "zstd", "x-bzip2", "x-xz", "x-compress", "x-brotli", "pdf")
) | {"application/x-7z-compressed", "application/vnd.rar", "application/java-archive"}


_DRIVE_LETTER = re.compile(r"\A([^/]):")  # Windows takes any character for one

routes = Routes()


class DownloadRequest(RequestBody):
    """A request to download files and folders as one archive.

    Attributes:
        paths: The files and folders. ``/`` selects everything.
    """

    paths: list[str]


@dataclass(frozen=True, slots=True)
class _ArchiveMember:
    """An archive entry. ``data`` is the encoded tree entry, or None for an implicit folder."""

    name: str
    data: bytes | None
    target: str | None = None  # of a symlink


@dataclass(slots=True)
class _ArchivePlan:
    """Collects the entries of the archive."""

    view: View
    caller: Caller
    memory: MemoryReservation
    link_folder: TreePath | None  # see `archive_response`
    members: list[_ArchiveMember] = field(default_factory=list)

    def add(self, path: TreePath, top: str) -> None:
        """Add the entry at a path, and everything below it, under the name ``top``."""
        found = resolve.resolve_entry(self.view, path, follow=False, access=self.caller.access)
        if path.startswith(HIDDEN_PREFIX):
            raise not_found_error(path)
        data = None if found.entry is None else encode_entry(found.entry)
        if found.visible is not None and found.kind != Kind.DIRECTORY:
            self._add_entry(top, path, data, found.visible.winner)
            return
        if top:
            self._add_member(top + "/", data)
        self._add_inside(path, top)

    def _add_inside(self, folder: TreePath, top: str) -> None:
        cut = len(folder) if folder != paths.ROOT else 0
        below = b""
        for key, data in self.view.walk(folder):
            # If a file and a folder have the same path, the file wins: both cannot be unpacked.
            if below and key.startswith(below):
                continue
            path = paths.from_key(key)
            version = decode_winner(data)
            is_folder = version.is_folder
            below = below if is_folder else key + b"\0"
            if path.startswith(HIDDEN_PREFIX) or not self._is_visible(path, is_folder=is_folder):
                continue
            if self.link_folder is not None and is_hidden_from_link(
                self.view, self.link_folder, path, version
            ):
                continue
            inner = safe_name(f"{top}{path[cut:]}".lstrip("/"))
            self._add_entry(inner + "/" * is_folder, path, data, version)

    def _is_visible(self, path: TreePath, *, is_folder: bool) -> bool:
        access = self.caller.access
        return access.may_list(path) if is_folder else access.may_read(path)

    def _add_entry(self, name: str, path: TreePath, data: bytes | None, version: Version) -> None:
        if not version.is_symlink:
            self._add_member(name, data)
        elif self.link_folder is None:
            self._add_member(name, data, version.target)
        elif (to := paths.resolve_link(path, version.target)) and paths.is_inside(
            to, self.link_folder
        ):
            self._add_member(name, data, posixpath.relpath(to, paths.parent(path)))

    def _add_member(self, name: str, data: bytes | None, target: str | None = None) -> None:
        self.memory.reserve(_MEMBER_COST + 2 * len(name) + len(data or b"") + len(target or ""))
        self.members.append(_ArchiveMember(name, data, target))
        if len(self.members) > limits.MAX_DOWNLOAD_ENTRIES:
            text = (
                f"an archive may have at most {limits.MAX_DOWNLOAD_ENTRIES} entries; select fewer"
            )
            raise TooLargeError(text)


@routes.add(
    "POST",
    "/files/download",
    access=Audience.USER,
    request=DownloadRequest,
    parameters=(SNAPSHOT, FORK),
    media=("application/zip",),
    response_headers=(ATTACHMENT,),
    revisions=Revisions.ALL,
)
async def download(call: Call) -> Response:
    """Download files and folders as one ZIP archive."""
    request = await call.body(DownloadRequest)
    if not request.paths:
        raise BadRequestError("paths must not be empty")
    return await archive_response(call, request.paths)


@routes.add(
    "GET",
    "/files/download",
    access=Audience.USER,
    errors=(TooLargeError,),
    parameters=(
        Parameter(
            "path",
            {"type": "array", "items": {"type": "string"}},
            "A file or folder to include in the archive. May be repeated.",
        ),
        SNAPSHOT,
        FORK,
    ),
    media=("application/zip",),
    response_headers=(ATTACHMENT,),
    revisions=Revisions.ALL,
    required_parameter="path",
)
async def download_by_url(call: Call) -> Response:
    """Download a ZIP archive. Without `path`, this URL refers to the file `/download`."""
    return await archive_response(call, call.query.all_values("path"))


async def archive_response(
    call: Call, texts: Sequence[str], shared: TreePath | None = None
) -> Response:
    """Return a response that streams the given files and folders as a ZIP archive.

    ``shared`` is the folder of a public link, whose visitors must not learn any path outside it.
    Symlinks that point outside it are omitted, and the others get the shortest relative target.
    Private folders are omitted too.
    """
    selected = await blocking.run(_distinct_paths, texts)
    call.memory.reserve(_STREAM_COST)
    members = await blocking.run(_plan_archive, call, selected, shared)
    call.transfer_paths.extend(selected)
    pieces = _generate_zip(members, BlockingFileReader(call.node))
    fields = {
        "Content-Disposition": format_attachment(f"{_archive_name(selected)}.zip"),
        "X-Content-Type-Options": "nosniff",
    }
    return StreamingResponse(
        stream_in_threads(pieces), headers=fields, media_type="application/zip"
    )


async def check_archive_paths(call: Call, texts: Sequence[str]) -> list[TreePath]:
    """Return the paths of an archive, raising the errors that `archive_response` would."""
    selected = await blocking.run(_distinct_paths, texts)
    await blocking.run(_plan_archive, call, selected)
    return selected


def _distinct_paths(texts: Sequence[str]) -> list[TreePath]:
    return list(dict.fromkeys(map(paths.parse, texts)))


def _archive_name(selected: list[TreePath]) -> str:
    """Return the name of the only path, or of the folder that contains all paths."""
    inside = {paths.parent(path) for path in selected}
    one = selected[0] if len(selected) == 1 else inside.pop() if len(inside) == 1 else paths.ROOT
    return safe_name(paths.name(one)) or "files"


def _plan_archive(
    call: Call, selected: list[TreePath], shared: TreePath | None = None
) -> list[_ArchiveMember]:
    """Return every entry of the archive. Blocking."""
    names = TopLevelNames()
    with call.node.tree.view() as view:
        plan = _ArchivePlan(view, call.caller, call.memory, shared)
        for path in selected:
            plan.add(path, names.assign_name(path))
    # Omit a symlink with the same name as a folder, or files would be extracted through it.
    taken = parent_folders(member.name for member in plan.members)
    symlinks = [m for m in plan.members if m.target is not None and fold_case(m.name) not in taken]
    return [m for m in plan.members if m.target is None] + symlinks


class _OutputBuffer:
    """Buffers the output of `zipfile`. It has no `seek`, so `zipfile` writes sequentially."""

    def __init__(self) -> None:
        self._data = bytearray()

    def write(self, data: bytes, /) -> int:
        self._data += data
        return len(data)

    def drain(self) -> bytes:
        """Return the bytes that were written since the last call."""
        taken = bytes(self._data)
        self._data.clear()
        return taken

    def flush(self) -> None:
        """Do nothing; `zipfile` calls it at the end."""

    def close(self) -> None:
        """Do nothing; `zipfile` leaves it open."""


def _generate_zip(members: list[_ArchiveMember], reader: BlockingFileReader) -> Generator[bytes]:
    unsent = _OutputBuffer()
    with ZipFile(unsent, "w") as archive:
        for member in members:
            info, content = _member_header_and_data(member, reader)
            with archive.open(info, "w") as file:
                for piece in content:
                    file.write(piece)
                    yield unsent.drain()
            yield unsent.drain()
            # Two files may have the same name here (`safe_name`), which `zipfile` would warn
            # about.
            archive.NameToInfo.clear()
    yield unsent.drain()


def _member_header_and_data(
    member: _ArchiveMember, reader: BlockingFileReader
) -> tuple[ZipInfo, Iterable[bytes]]:
    """Return the header of an entry in the archive, and its bytes."""
    version = None if member.data is None else decode_winner(member.data)
    time = _zip_timestamp(0 if version is None else version.mtime)
    info = ZipInfo(member.name, time.astimezone().timetuple()[:6])
    info.create_system = _UNIX_SYSTEM  # otherwise the modes from a Windows node would be ignored
    info.extra = _UNIX_TIME.pack(b"UT", 5, 1, int(time.timestamp()))
    info.external_attr = _st_mode(version) << 16
    info.compress_type = ZIP_DEFLATED
    if version is None or version.is_folder:
        info.external_attr |= _DOS_FOLDER_ATTRIBUTE
        return info, ()
    if member.target is not None:
        return info, (member.target.encode(),)
    # `zipfile` uses this only to choose Zip64. The actual size is written after the data.
    info.file_size = version.content.size
    pieces = reader.read(version.content)
    head = next(pieces, b"")
    info.compress_level = _compression_level(version, head)
    return info, chain((head,), pieces)


def _st_mode(version: Version | None) -> int:
    """Return the file type and permission bits, as in ``st_mode``."""
    if version is None:
        return _IMPLICIT_FOLDER_MODE
    if version.is_symlink:
        return _SYMLINK_MODE
    kind = stat.S_IFDIR if version.is_folder else stat.S_IFREG
    return kind | version.mode


def _compression_level(version: Version, head: bytes) -> int:
    """Return the compression level: 0 if the type or a sample shows there is no gain."""
    sample = head[:_SAMPLE_BYTES]
    if version.content.size > MIB and len(zlib.compress(sample, _FAST_LEVEL)) >= len(sample):
        return _NO_COMPRESSION
    kind = bare_media_type(version.media_type)
    is_compressed = kind in _COMPRESSED_TYPES or (
        kind.startswith(_COMPRESSED_PREFIXES) and kind != "image/svg+xml"
    )
    return _NO_COMPRESSION if is_compressed else _FAST_LEVEL


def _zip_timestamp(mtime_ns: int) -> datetime:
    return datetime.fromtimestamp(
        min(max(mtime_ns // NS_PER_S, _MIN_TIMESTAMP_S), _MAX_TIMESTAMP_S), UTC
    )


class TopLevelNames:
    """Assigns each requested path a unique top-level name in the archive."""

    def __init__(self) -> None:
        self._taken: set[str] = set()

    def assign_name(self, path: TreePath) -> str:
        """Return the top-level name of a requested path, or an empty string for the root.

        Names are unique ignoring case, because some file systems are case-insensitive.
        """
        if path == ROOT:
            return ""
        first = safe_name(name(path))
        stem, dot, extension = first.rpartition(".") if "." in first[1:] else (first, "", "")
        selected, number = first, 1
        while selected.casefold() in self._taken:
            number += 1
            selected = f"{stem} ({number}){dot}{extension}"
        self._taken.add(selected.casefold())
        return selected


def safe_name(relative: str) -> str:
    """Convert a relative tree path to a name that is safe in an archive."""
    return _DRIVE_LETTER.sub(r"\1_", relative.replace("\\", "_"))


def parent_folders(names: Iterable[str]) -> set[str]:
    """Return the folders, as folded names, that contain any of the names."""
    found: set[str] = set()
    for one in names:
        parent = fold_case(one).rstrip("/")
        while (parent := parent.rpartition("/")[0]) and parent not in found:
            found.add(parent)
    return found
