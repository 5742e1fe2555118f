"""Serializes the properties that PROPFIND reports for files and folders.

A request without names (``allprop``) gets the live properties of RFC 4918, and all dead ones.
Explorer reads at most a million bytes of a listing, so the length of a row decides how many names
a folder may have there. For Explorer, the rows of a folder's members omit the media type and the
locks.

The size of a row is bounded: each property appears once, and the number of locks is limited.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import Final
from xml.sax.saxutils import escape

from aeorsync.core.auth.access import Op
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.restore_marker import effective_mtime_s
from aeorsync.core.times import utc_datetime
from aeorsync.errors import BadRequestError
from aeorsync.node.api.dav.clients import is_windows_client
from aeorsync.node.api.dav.dead_properties import DeadProperties, Properties
from aeorsync.node.api.dav.locks import Lock, Locks
from aeorsync.node.api.dav.resources import Resource, dav_etag, format_href
from aeorsync.node.api.dav.xml_documents import (
    DAV,
    MEDIA_TYPE,
    XML_DECLARATION,
    format_element,
    format_propstat,
    parse_document,
)
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.dates import format_date
from aeorsync.wire.limits import KIB

EXECUTABLE: Final = "{http://apache.org/dav/props/}executable"
STATUS_OK: Final = "200 OK"
_STATUS_NOT_FOUND: Final = "404 Not Found"
_SUPPORTED_LOCKS_XML: Final = "".join(
    f"<D:lockentry><D:lockscope><D:{scope}/></D:lockscope>"
    "<D:locktype><D:write/></D:locktype></D:lockentry>"
    for scope in ("exclusive", "shared")
)
_MAX_NAMES_LENGTH: Final = 16 * KIB
"""Maximum total length of the requested names, which every row of the response repeats."""
_MAX_LOCKDISCOVERY_LENGTH: Final = 64 * KIB
"""Characters of ``lockdiscovery`` after which further locks are left out."""
_EXTRA_PROPERTIES: Final = (f"{DAV}getcontenttype", f"{DAV}supportedlock", f"{DAV}lockdiscovery")
"""The properties of ``allprop`` that `_serialize_default_properties` does not serialize."""
_UNLIMITED_DISK_BYTES: Final = 1 << 62
_MAX_TIMESTAMP_S: Final = 253_402_300_799
"""The last second of the year 9999."""


_http_date = lru_cache(4096)(format_date)


@dataclass(frozen=True, slots=True)
class PropfindRequest:
    """The properties that a PROPFIND requests."""

    names: tuple[str, ...] = ()  # property names; additional ones if ``is_allprop``
    is_allprop: bool = True  # whether it requests the default properties and all dead ones
    wants_values: bool = True  # whether it wants values, not only names

    @classmethod
    def of_names(cls, names: Sequence[str]) -> PropfindRequest:
        """Return the request for some properties, or for the default ones if there are none."""
        if sum(map(len, names)) > _MAX_NAMES_LENGTH:
            raise BadRequestError("the body requests too many properties")
        return cls(tuple(dict.fromkeys(names)), is_allprop=not names)

    @classmethod
    def parse(cls, body: bytes) -> PropfindRequest:
        """Read the body of a PROPFIND."""
        if not body.strip():
            return cls()
        root = parse_document(body)
        if sum(len(one.tag) for one in root.iter()) > _MAX_NAMES_LENGTH:
            raise BadRequestError("the body requests too many properties")
        if root.tag == f"{DAV}propfind":
            for part in root:
                if part.tag == f"{DAV}prop":
                    return cls(tuple(dict.fromkeys(one.tag for one in part)), is_allprop=False)
                if part.tag == f"{DAV}propname":
                    return cls(wants_values=False)
                if part.tag == f"{DAV}allprop":
                    included = root.findall(f"{DAV}include/*")
                    return cls(tuple(dict.fromkeys(one.tag for one in included)))
        raise BadRequestError("the body requests no properties; see RFC 4918, 9.1")


class PropertySerializer:
    """Serializes the rows of one response, loading locks and dead properties lazily."""

    media_type = MEDIA_TYPE
    document_start = f'{XML_DECLARATION}<D:multistatus xmlns:D="DAV:">'
    document_end = "</D:multistatus>"

    def __init__(self, call: Call, request: PropfindRequest) -> None:
        self._node = call.node
        self._caller = call.caller
        self._access = call.caller.access
        self._has_short_rows = is_windows_client(call.request.scope)
        self._request = request
        self._live_getters: dict[str, Callable[[Resource], str | None]] = {
            f"{DAV}resourcetype": lambda one: "<D:collection/>" if one.is_folder else "",
            f"{DAV}getcontentlength": _content_length,
            f"{DAV}getlastmodified": _last_modified,
            f"{DAV}creationdate": _creation_date,
            f"{DAV}getetag": _etag_property,
            f"{DAV}getcontenttype": _media_type,
            f"{DAV}supportedlock": self._supported_locks,
            f"{DAV}lockdiscovery": self._lock_discovery,
            f"{DAV}quota-available-bytes": lambda one: self._quota_bytes(one, 0),
            f"{DAV}quota-used-bytes": lambda one: self._quota_bytes(one, 1),
            f"{DAV}quota": lambda one: self._quota_bytes(one, 0),
            f"{DAV}quotaused": lambda one: self._quota_bytes(one, 1),
            EXECUTABLE: _executable_flag,
        }

    def serialize_row(
        self, view: View, resource: Resource, path: TreePath, *, is_member: bool = False
    ) -> str:
        """Return the row for a requested path, or for a member of the listed folder."""
        del view
        request = self._request
        dead = self._dead_properties_of(resource)
        found: Properties = {}
        if request.is_allprop:
            details = () if is_member and self._has_short_rows else _EXTRA_PROPERTIES
            texts = ((name, self._live_getters[name](resource)) for name in details)
            found = dead | {
                name: format_element(name, one) for name, one in texts if one is not None
            }
        if not request.wants_values:
            return _format_response(
                resource, path, map(format_element, [*_default_property_names(resource), *found])
            )
        defaults = (
            _default_property_names(resource) if request.is_allprop and request.names else ()
        )
        missing = []
        for name in request.names:
            if name in found or name in defaults:
                continue
            text = self._live_getters[name](resource) if name in self._live_getters else None
            if text is not None:
                found[name] = format_element(name, text)
            elif name in dead:
                found[name] = dead[name]
            else:
                missing.append(format_element(name))
        first = _serialize_default_properties(resource) if request.is_allprop else ""
        return _format_response(resource, path, [first, *found.values()], missing)

    def _dead_properties_of(self, resource: Resource) -> Properties:
        is_requested = self._request.is_allprop or any(
            name not in self._live_getters for name in self._request.names
        )
        return (
            self._dead_properties.get(resource.content_path, resource.created)
            if is_requested
            else {}
        )

    @cached_property
    def _dead_properties(self) -> DeadProperties:
        return DeadProperties(self._node, self._caller)

    @cached_property
    def _locks(self) -> Locks:
        return Locks(self._node, self._caller)

    @cached_property
    def _disk_free_and_used(self) -> tuple[int, int]:
        """The free and the used bytes of the disk."""
        disk_space = self._node.repository.store.disk_space
        free = disk_space.available_bytes()
        return free, max(0, disk_space.total() - free)

    def _quota_bytes(self, resource: Resource, which: int) -> str | None:
        # Disk usage reveals the activity of other users.
        if not resource.is_folder or not self._access.may(ROOT, Op.CONFIGURE):
            return None
        return (
            None
            if self._disk_free_and_used[0] > _UNLIMITED_DISK_BYTES
            else str(self._disk_free_and_used[which])
        )

    def _supported_locks(self, resource: Resource) -> str | None:
        return _SUPPORTED_LOCKS_XML if self._access.may(resource.content_path, Op.UPDATE) else None

    def _lock_discovery(self, resource: Resource) -> str:
        text = ""
        for lock in self._locks.active_at(resource.content_path):
            with_owner = self._access.may_read(resource.content_path)
            text += format_lock(lock, self._node.wall.now_ms(), with_owner=with_owner)
            if len(text) >= _MAX_LOCKDISCOVERY_LENGTH:
                break
        return text


def format_lock(lock: Lock, now_ms: int, *, with_owner: bool = True) -> str:
    """Return a lock as responses report it."""
    scope = "shared" if lock.is_shared else "exclusive"
    root = format_href(lock.path, is_folder=False)
    return (
        f"<D:activelock><D:locktype><D:write/></D:locktype>"
        f"<D:lockscope><D:{scope}/></D:lockscope>"
        f"<D:depth>{'infinity' if lock.is_deep else 0}</D:depth>{lock.owner if with_owner else ''}"
        f"<D:timeout>Second-{max(0, -((now_ms - lock.until_ms) // 1000))}</D:timeout>"
        f"<D:locktoken><D:href>{escape(lock.token)}</D:href></D:locktoken>"
        f"<D:lockroot><D:href>{root}</D:href></D:lockroot></D:activelock>"
    )


def _format_response(
    resource: Resource, path: TreePath, found: Iterable[str], missing: Iterable[str] = ()
) -> str:
    address = format_href(path, is_folder=resource.is_folder)
    statuses = format_propstat(found, STATUS_OK) + format_propstat(missing, _STATUS_NOT_FOUND)
    body = statuses or format_propstat(" ", STATUS_OK)
    return f"<D:response><D:href>{address}</D:href>{body}</D:response>"


def _default_property_names(resource: Resource) -> list[str]:
    """Return the names of the default properties."""
    names = ["resourcetype"]
    if resource.version is not None:
        of_file = [] if resource.is_folder else ["getcontentlength", "getetag"]
        names += [*of_file, "getlastmodified", "creationdate"]
    return [f"{DAV}{name}" for name in names]


def _serialize_default_properties(resource: Resource) -> str:
    """Serialize the default properties. This runs for every row of a large folder."""
    version = resource.version
    if version is None:
        return "<D:resourcetype><D:collection/></D:resourcetype>"
    dates = (
        f"<D:getlastmodified>{_http_date(effective_mtime_s(version))}</D:getlastmodified>"
        f"<D:creationdate>{_iso_date(version.created // 1000)}</D:creationdate>"
    )
    if resource.is_folder:
        return f"<D:resourcetype><D:collection/></D:resourcetype>{dates}"
    return (
        f"<D:resourcetype/><D:getcontentlength>{version.content.size}</D:getcontentlength>"
        f"<D:getetag>{dav_etag(version)}</D:getetag>{dates}"
    )


@lru_cache(4096)
def _iso_date(seconds: int) -> str:
    return utc_datetime(min(seconds, _MAX_TIMESTAMP_S) * 1000).strftime("%Y-%m-%dT%H:%M:%SZ")


def _etag_property(resource: Resource) -> str | None:
    return None if resource.version is None or resource.is_folder else dav_etag(resource.version)


def _content_length(resource: Resource) -> str | None:
    if resource.version is None or resource.is_folder:
        return None
    return str(resource.version.content.size)


def _media_type(resource: Resource) -> str | None:
    if resource.version is None or resource.is_folder:
        return None
    return escape(resource.version.media_type) or None


def _last_modified(resource: Resource) -> str | None:
    version = resource.version
    return None if version is None else _http_date(effective_mtime_s(version))


def _creation_date(resource: Resource) -> str | None:
    return None if resource.version is None else _iso_date(resource.version.created // 1000)


def _executable_flag(resource: Resource) -> str | None:
    if resource.version is None or resource.is_folder:
        return None
    return "T" if resource.version.executable else "F"
