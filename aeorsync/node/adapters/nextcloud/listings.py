"""Writes listings in the form that these clients read.

Apple's clients match the prefixes of namespaces literally, and read only the first ``propstat``.
Android cannot parse an empty number or date, so an unknown value is "not found".
"""

from collections.abc import Callable, Iterable
from functools import cached_property, lru_cache
from typing import Final
from urllib.parse import quote

from blake3 import blake3
from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.auth.access import Op, not_found_error
from aeorsync.core.dicts import BoundedDict
from aeorsync.core.file_types import CAMERA_TYPES
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.private.layout import is_marker_type
from aeorsync.core.restore_marker import effective_mtime_s
from aeorsync.node.adapters.nextcloud.accounts import names_of
from aeorsync.node.adapters.nextcloud.calls import XML_MEDIA_TYPE, is_sync_client, xml_text
from aeorsync.node.adapters.nextcloud.desktop_records import DesktopRecord, locked_record
from aeorsync.node.adapters.nextcloud.file_ids import FileIds, format_id
from aeorsync.node.adapters.nextcloud.folder_sizes import FolderSizes
from aeorsync.node.adapters.nextcloud.layout import Layout
from aeorsync.node.adapters.nextcloud.properties import (
    CREATION_TIMES,
    FAVORITE,
    LIVE_PHOTO,
    AppProperties,
)
from aeorsync.node.api.dav.properties import PropfindRequest
from aeorsync.node.api.dav.resources import Resource, dav_etag
from aeorsync.node.api.dav.xml_documents import DAV, XML_DECLARATION, format_element
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.tree.private_folders import is_in_private_store
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.dates import format_date
from aeorsync.wire.headers import format_etag

OC: Final = "{http://owncloud.org/ns}"
NC: Final = "{http://nextcloud.org/ns}"
_OCS: Final = "{http://open-collaboration-services.org/ns}"
MULTISTATUS_START: Final = (
    f'{XML_DECLARATION}<d:multistatus xmlns:d="DAV:" xmlns:oc="{OC[1:-1]}" xmlns:nc="{NC[1:-1]}"'
    f' xmlns:x1="{_OCS[1:-1]}">'
)
MULTISTATUS_END: Final = "</d:multistatus>"
_PREFIXES: Final = {DAV: "d", OC: "oc", NC: "nc", _OCS: "x1"}
_FINGERPRINT: Final = f"{OC}data-fingerprint"
_LETTERS: Final = (("G", Op.READ), ("D", Op.DELETE), ("NV", Op.UPDATE))
_HELD_PROPERTIES: Final = {
    f"{DAV}resourcetype": "<d:collection/>",
    f"{DAV}getetag": '"held"',
    f"{DAV}getlastmodified": "Sat, 01 Jan 2000 00:00:00 GMT",
    f"{OC}id": "held",
    f"{OC}permissions": "GCK",
}
_FOLDER_DATE_S: Final = 946_684_800
"""The date of a folder that has no entry. The desktop client rejects 0."""


def _element(name: str, inner: str = "") -> str:
    namespace, _, local = name.rpartition("}")
    prefix = _PREFIXES.get(f"{namespace}}}")
    if prefix is None:
        return format_element(name, inner)
    return f"<{prefix}:{local}>{inner}</{prefix}:{local}>" if inner else f"<{prefix}:{local}/>"


def format_row(href: str, values: Iterable[tuple[str, str | None]]) -> str:
    """Return one row, from the names of properties and their XML. None is "not found"."""
    known, missing = "", ""
    for name, inner in values:
        if inner is None:
            missing += _element(name)
        else:
            known += _element(name, inner)
    statuses = [(known, "200 OK"), *[(missing, "404 Not Found")] * bool(missing)]
    body = "".join(
        f"<d:propstat><d:prop>{xml}</d:prop><d:status>HTTP/1.1 {status}</d:status></d:propstat>"
        for xml, status in statuses
    )
    return f"<d:response><d:href>{href}</d:href>{body}</d:response>"


def multistatus_response(call: Call, rows: Iterable[str]) -> Response:
    """Return a listing of some rows."""
    body = MULTISTATUS_START + "".join(rows) + MULTISTATUS_END
    call.memory.reserve(len(body))
    return Response(body, 207, media_type=XML_MEDIA_TYPE)


def is_private_marker(resource: Resource) -> bool:
    """Whether a resource is the marker file of a private folder."""
    return resource.version is not None and is_marker_type(resource.version.media_type)


def is_shown(view: View, resource: Resource) -> bool:
    """Whether a resource is listed. A symlink's target can change without changing an ETag.

    If a folder turned into a marker file, the desktop client would upload its plaintext again.
    """
    if is_private_marker(resource):
        return False
    return resource.content_path == resource.path and not is_in_private_store(view, resource.path)


def modified_s(resource: Resource) -> int:
    """Return when a resource was last modified, in seconds since the Unix epoch."""
    if resource.version is None:
        return _FOLDER_DATE_S
    return clamp_date(effective_mtime_s(resource.version))


def clamp_date(seconds: int) -> int:
    """Return the nearest time from 1970 to 2105. The desktop client rejects 0 and all others."""
    return min(max(1, seconds), 4_291_747_199)


def media_type_of(resource: Resource) -> str | None:
    """Return the media type of a file, without parameters."""
    if resource.version is None or resource.is_folder:
        return None
    stored = resource.version.media_type.partition(";")[0] or "application/octet-stream"
    # Older nodes stored these files without a type, or as audio.
    return CAMERA_TYPES.get(resource.path.rpartition(".")[2].lower(), stored)


class ListedFiles(BoundedDict[int, TreePath]):
    """The paths of the files that were listed last, by id. The apps ask for previews by id."""

    def __init__(self) -> None:
        super().__init__(limit=20_000)


class RowSerializer:
    """Writes the rows of one response; see `api.dav.propfind.Serializer`."""

    media_type = XML_MEDIA_TYPE
    document_start = MULTISTATUS_START
    document_end = MULTISTATUS_END

    def __init__(self, call: Call, request: PropfindRequest) -> None:
        self._node, self._caller, self._access = call.node, call.caller, call.caller.access
        self._href_prefix: str = call.request.scope.get("href_prefix", "")
        self._is_sync_client = is_sync_client(call)
        self._call = call
        self._layout = Layout(call.caller)
        self._folder_sizes = FolderSizes(call, self._layout)
        self._ids: FileIds | None = None
        self._last_id: tuple[Resource, int] | None = None
        properties = AppProperties(call)
        self._getters: dict[str, Callable[[View, Resource], str | None]] = {
            f"{DAV}resourcetype": lambda _, entry: "<d:collection/>" if entry.is_folder else "",
            f"{DAV}getetag": self.etag,
            f"{DAV}getlastmodified": lambda _, entry: _format_date(modified_s(entry)),
            f"{DAV}getcontentlength": lambda view, entry: (
                None if entry.is_folder else self._size(view, entry)
            ),
            f"{DAV}getcontenttype": lambda _, entry: (
                (kind := media_type_of(entry)) and xml_text(kind)
            ),
            f"{DAV}displayname": lambda _, entry: xml_text(
                paths.name(self._layout.to_app(entry.path))
            ),
            f"{OC}id": lambda view, entry: format_id(self.file_id(view, entry)),
            f"{OC}fileid": lambda view, entry: str(self.file_id(view, entry)),
            f"{OC}owner-id": lambda _, entry: (
                self._user_id if paths.is_inside(entry.path, self._layout.top) else None
            ),
            f"{OC}permissions": lambda _, entry: self._permissions(entry),
            f"{OC}size": self._size,
            f"{OC}checksums": lambda _, entry: (
                (checksum := properties.checksum(entry)) and _element(f"{OC}checksum", checksum)
            ),
            FAVORITE: lambda _, entry: "1" if properties.is_favorite(entry) else "0",
            LIVE_PHOTO: lambda _, entry: properties.live_photo(entry),
            f"{NC}creation_time": lambda view, entry: CREATION_TIMES.at(
                format_id(self.file_id(view, entry))
            ).read(call.node.repository),
            f"{NC}has-preview": self._has_preview,
        }
        self._names = request.names
        if request.is_allprop:
            self._names = tuple(dict.fromkeys((*self._getters, *request.names)))
        # Only on request. iOS offers no link without the bits for read, create and share.
        self._getters[f"{_OCS}share-permissions"] = lambda _, entry: (
            "21" if "R" in self._permissions(entry) else "0"
        )

    def serialize_row(
        self, view: View, resource: Resource, path: TreePath, *, is_member: bool = False
    ) -> str:
        """Return the row for a requested path, or for a member of the listed folder."""
        return self._row(view, resource, self._layout.to_app(path), is_member=is_member)

    def _row(self, view: View, resource: Resource, path: TreePath, *, is_member: bool) -> str:
        """Return the row of a resource that the app sees at ``path``."""
        if not is_shown(view, resource):
            if is_member:
                return ""
            raise not_found_error(path)
        held_rows = self._held_rows(view, path) if self._is_sync_client and not is_member else ""

        def value_of(name: str) -> str | None:
            if name == _FINGERPRINT and not is_member:  # a client may sync any folder
                return blake3(self._record.fingerprint, key=self._node.app_secret).hexdigest(16)
            return self._getters[name](view, resource) if name in self._getters else None

        end = "/" if resource.is_folder and path != ROOT else ""
        href = self._href_prefix + quote(path) + end
        return format_row(href, ((name, value_of(name)) for name in self._names)) + held_rows

    def file_id(self, view: View, resource: Resource) -> int:
        """Return the id of a resource."""
        if self._ids is None or self._ids.view is not view:
            self._ids = FileIds(self._node, view)
        if self._last_id is None or self._last_id[0] is not resource:
            self._last_id = resource, self._ids.of(resource.path, resource.created)
            if not (resource.is_folder or self._is_sync_client):
                self._node.feature_state(ListedFiles)[self._last_id[1]] = resource.path
        return self._last_id[1]

    def etag(self, view: View, resource: Resource) -> str:
        """Return an ETag. That of a folder changes whenever a listing at or below it would."""
        if resource.version is not None and not resource.is_folder:
            return dav_etag(resource.version)
        folder = self._layout.subtree(resource.path)
        # After a restore, a client must look into a folder even if it once knew this state.
        state = view.folder_digest(folder) + self._record.fingerprint
        state += self._record.state.revision.to_bytes(8)
        state += "".join(sorted(self._record.state.resumed)).encode()
        # Without the deletions, a file that came and went would bring back the earlier ETag.
        state += view.for_trees(view.head.tombstone_root).folder_digest(folder)
        state += self._access.for_folders(folder).digest
        state += bytes([self._node.sharing.is_enabled])  # it decides about the letter R
        return format_etag(blake3(state, key=self._node.app_secret).hexdigest(12))

    @cached_property
    def _record(self) -> DesktopRecord:
        return DesktopRecord(self._call)

    def _held_rows(self, view: View, folder: TreePath) -> str:
        """Return the rows that stand in for the held members of a folder of the app."""
        with locked_record(self._call) as self._record:
            self._record.refresh(view)
            if _FINGERPRINT in self._names:  # the client reads it only at the start of a run
                self._record.start_run(view, self._layout.subtree(self._layout.to_server(folder)))
        if self._call.headers().get(b"depth") == b"0":
            return ""
        state = self._record.state
        held = set(map(self._layout.to_app, state.held.keys() | state.held_uploads))
        if folder in held:
            raise not_found_error(folder)
        if _FINGERPRINT not in self._names and state.progress != "unfinished":
            with locked_record(self._call) as record:
                record.record_listing(view, self._layout.to_server(folder))
        return "".join(
            format_row(f"{self._href_prefix}{quote(path)}/", _HELD_PROPERTIES.items())
            for path in held.union(*map(paths.ancestors, held))
            if paths.parent(path) == folder
            and not self._record.is_listed(view, self._layout.to_server(path))
        )

    @cached_property
    def _user_id(self) -> str:
        return names_of(self._node, self._caller)[0]

    def _permissions(self, resource: Resource) -> str:
        access, path = self._access, resource.path
        letters = "".join(letter for letter, op in _LETTERS if access.may(path, op))
        if self._record.resumed_around(path):
            # Whoever clears out an ended share does not mean to delete its owner's files.
            letters = letters.replace("D", "")
        if self._layout.is_fixed(path):
            # Without D, the desktop client downloads a removed directory again. Without NV, it
            # might move the files out one by one, so it must try the move and be refused.
            letters = letters.rstrip("DNV") + "NV" * self._is_sync_client
        if self._node.sharing.is_enabled and letters.startswith("G"):
            letters += "R"  # whoever may read an entry may create a public link to it
        if not resource.is_folder:
            # The desktop client judges a folder that replaces a file by the letters of the file.
            letters += "CK" * self._is_sync_client
            return (letters + "W" * access.may(path, Op.UPDATE)) or "-"
        # It also deletes a new file in a folder without these letters, although it is unsent.
        may_create = self._is_sync_client or access.may(f"{path.rstrip('/')}/new", Op.CREATE)
        return "G" + letters.removeprefix("G") + "CK" * may_create

    def _has_preview(self, _view: View, resource: Resource) -> str:
        media_type = media_type_of(resource) or ""
        is_image = media_type.startswith("image/") and media_type != CAMERA_TYPES["dng"]
        return "true" if is_image and self._node.thumbnails else "false"

    def _size(self, view: View, resource: Resource) -> str:
        if resource.version is None or resource.is_folder:
            return str(self._folder_sizes.of(view, resource.path))
        return str(resource.version.content.size)


_format_date = lru_cache(4096)(format_date)
