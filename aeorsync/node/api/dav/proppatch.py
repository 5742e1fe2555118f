"""PROPPATCH: sets properties atomically.

the date of a file, under any of its names    sets its modification time
Apache's `executable`                         sets its permission bit
other Windows times and attributes            are accepted but not stored
properties that the node computes             403
anything else                                 is stored verbatim (`DeadProperties`)
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final
from xml.etree.ElementTree import Element

from starlette.responses import Response

from aeorsync.core.auth.access import EVERYTHING, Op, not_found_error
from aeorsync.core.paths import TreePath
from aeorsync.core.restore_marker import RESTORED_BASE
from aeorsync.core.times import NS_PER_S
from aeorsync.core.versions import clamp_mtime
from aeorsync.errors import BadRequestError, DiskFullError, LockedError, PreconditionError
from aeorsync.node.api.dav import resources, xml_documents
from aeorsync.node.api.dav.clients import (
    DAV_ROUTE,
    DAV_ROUTE_OPTIONS,
    IF_HEADER,
    USER_AGENT_HEADER,
    dav_response,
)
from aeorsync.node.api.dav.dead_properties import DeadProperties, QuotaError
from aeorsync.node.api.dav.preconditions import WritePreconditions, run_path_lookups
from aeorsync.node.api.dav.properties import EXECUTABLE, STATUS_OK
from aeorsync.node.api.dav.resources import format_href, parse_dav_path
from aeorsync.node.api.dav.xml_documents import DAV, format_element, format_propstat
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Routes
from aeorsync.node.api.web.problems import MediaTypeError
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import FileState
from aeorsync.node.storage.changes.permissions import require_put
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import state_of
from aeorsync.runtime.blocking import await_result, run
from aeorsync.wire.dates import parse_date

MAX_PROPPATCH_BODY: Final = 256 * 1024
"""Maximum size of a PROPPATCH body in bytes."""
MAX_PROPERTY_CHANGES: Final = 1000
"""Maximum number of properties that one request sets or removes."""
_MAX_INLINE_ELEMENTS: Final = 200
"""Maximum number of elements that are serialized and stored without a walk slot."""
_WIN32_PREFIX: Final = "{urn:schemas-microsoft-com:}Win32"
_DATE_PROPERTIES: Final = {
    f"{_WIN32_PREFIX}LastModifiedTime",
    f"{DAV}getlastmodified",
    f"{DAV}lastmodified",
}
_PROTECTED_PROPERTIES: Final = {
    f"{DAV}{name}"
    for name in (
        *("creationdate", "getcontentlength", "getcontenttype", "getetag", "lockdiscovery"),
        *("resourcetype", "supportedlock", "quota-available-bytes", "quota-used-bytes"),
    )
}
_SECONDS_PATTERN: Final = re.compile(r"[0-9]{1,11}\Z")
_FORBIDDEN: Final = "403 Forbidden"
_CONFLICT: Final = "409 Conflict"
_FAILED_DEPENDENCY: Final = "424 Failed Dependency"
_PROTECTED_ERROR_XML: Final = "<D:error><D:cannot-modify-protected-property/></D:error>"

routes = Routes()


@dataclass(frozen=True, slots=True)
class PropertyChange:
    """One property that is to be set or removed."""

    name: str
    element: Element | None  # its new value; None to remove it

    @property
    def is_protected(self) -> bool:
        """Whether the node computes the property, so that clients cannot change it."""
        is_unremovable = self.name in _DATE_PROPERTIES or self.name == EXECUTABLE
        return self.name in _PROTECTED_PROPERTIES or (is_unremovable and self.element is None)

    @property
    def mtime(self) -> int | None:
        """The modification time that it sets, in ns; None if it sets none."""
        if self.name not in _DATE_PROPERTIES or self.element is None:
            return None
        text = (self.element.text or "").strip()
        seconds = int(text) if _SECONDS_PATTERN.match(text) else parse_date(text)
        return None if seconds is None else clamp_mtime(seconds * NS_PER_S)

    @property
    def executable(self) -> bool | None:
        """Whether the change makes a file executable, or None if it is another property."""
        if self.name != EXECUTABLE or self.element is None:
            return None
        return (self.element.text or "").strip().upper() == "T"

    @property
    def is_invalid_date(self) -> bool:
        """Whether the value is an invalid date."""
        return self.name in _DATE_PROPERTIES and self.element is not None and self.mtime is None

    @property
    def is_dead(self) -> bool:
        """Whether the property is dead, meaning that only clients interpret it."""
        is_live = self.name in _DATE_PROPERTIES or self.name == EXECUTABLE or self.is_protected
        return not is_live and not self.name.startswith(_WIN32_PREFIX)


def read_property_changes(root: Element, kind: str) -> list[PropertyChange]:
    """Return the changes in a ``propertyupdate`` or ``mkcol`` body, in order."""
    if root.tag != f"{DAV}{kind}":
        raise BadRequestError(f"the body is not a {kind} element; see RFC 4918, 9.2")
    changes = [
        PropertyChange(one.tag, one if part.tag == f"{DAV}set" else None)
        for part in root
        if part.tag in {f"{DAV}set", f"{DAV}remove"}
        for properties in part.findall(f"{DAV}prop")
        for one in properties
    ]
    if len(changes) > MAX_PROPERTY_CHANGES:
        raise BadRequestError(f"a request may change at most {MAX_PROPERTY_CHANGES} properties")
    return changes


def parse_proppatch(body: bytes) -> list[PropertyChange]:
    """Return the changes in the body of a PROPPATCH."""
    return read_property_changes(xml_documents.parse_document(body), "propertyupdate")


async def read_mkcol(call: Call) -> list[PropertyChange]:
    """Return the properties that the body of a MKCOL sets (RFC 5689)."""
    return await xml_documents.read_body(call, MAX_PROPPATCH_BODY, _mkcol_changes)


def _mkcol_changes(body: bytes) -> list[PropertyChange]:
    if not body.strip():
        return []
    try:
        root = xml_documents.parse_document(body)
    except BadRequestError as error:
        raise MediaTypeError(error.message) from error
    return read_property_changes(root, "mkcol")


@routes.add(
    "PROPPATCH",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    status=207,
    errors=(PreconditionError, LockedError),
    parameters=(IF_HEADER, USER_AGENT_HEADER, IDEMPOTENCY_KEY),
    takes_bytes=True,
)
async def patch_properties(call: Call) -> Response:
    """Set and remove properties."""
    changes = await xml_documents.read_body(call, MAX_PROPPATCH_BODY, parse_proppatch)
    path = await run_path_lookups(call, partial(check_proppatch, call))
    refused = {one.name: _FORBIDDEN for one in changes if one.is_protected}
    refused |= {one.name: _CONFLICT for one in changes if one.is_invalid_date}
    if not refused:
        await apply_property_changes(call, path, changes)
    names = dict.fromkeys(one.name for one in changes)
    statuses = "".join(
        format_propstat(
            [format_element(name) for name in names if refused.get(name, rest) == status],
            status,
            _PROTECTED_ERROR_XML if status == _FORBIDDEN else "",
        )
        for rest in [_FAILED_DEPENDENCY if refused else STATUS_OK]
        for status in (STATUS_OK, _FORBIDDEN, _CONFLICT, _FAILED_DEPENDENCY)
    )
    address = format_href(parse_dav_path(call.raw_path), is_folder=call.raw_path.endswith("/"))
    body = (
        f'{xml_documents.XML_DECLARATION}<D:multistatus xmlns:D="DAV:">'
        f"<D:response><D:href>{address}</D:href>{statuses}</D:response></D:multistatus>"
    )
    return dav_response(207, body=body)


def check_proppatch(call: Call) -> TreePath:
    """Check the request and return the path to change, following a symlink."""
    with call.node.tree.view() as view:
        gate = WritePreconditions(call, view)
        path = gate.content_path()
        gate.require_writable(path, Op.UPDATE)
        if resources.resource_at(view, path, EVERYTHING) is None:
            raise not_found_error(path)
        return path


async def apply_property_changes(
    call: Call, path: TreePath, changes: Sequence[PropertyChange]
) -> None:
    """Apply changes that have already been validated.

    Raises:
        DiskFullError: There is no space for more properties. Nothing was changed.
    """
    if dead := {one.name: one.element for one in changes if one.is_dead}:
        try:
            await _store_dead_properties(call, path, dead)
        except DiskFullError as error:
            if call.request.method != "MKCOL":
                raise
            message = f"{path} was created, but there is no space for its properties"
            raise DiskFullError(message) from error
    mtime = next((one.mtime for one in reversed(changes) if one.mtime is not None), None)
    executable = next(
        (one.executable for one in reversed(changes) if one.executable is not None), None
    )
    if mtime is None and executable is None:
        return

    def operation(draft: Draft) -> None:
        require_put(draft, path, call.caller.access)
        visible = draft.live(path)
        if visible is None:
            return
        # Only the winner changes. The losing versions of a conflict are kept.
        old = visible.winner
        date = old.mtime if mtime is None else mtime
        if not old.is_file:
            seen = old.context if visible.losers else None
            draft.write(path, state_of(old, mtime=date), seen)
            return
        file = FileState(old.content, old.media_type, executable, date)
        # A restored file may have this very mtime, and still show another date.
        is_restored = mtime is not None and old.base == RESTORED_BASE
        conditions = Conditions(base=old.context, force_new_version=is_restored)
        operations.put_file(draft, path, file, conditions)

    await await_result(call.node.tree.commit(operation, call.intent))


async def _store_dead_properties(
    call: Call, path: TreePath, changes: Mapping[str, Element | None]
) -> None:
    """Set dead properties, and remove those whose element is None."""

    def store() -> None:
        texts = {
            name: None if element is None else xml_documents.serialize_element(element)
            for name, element in changes.items()
        }
        DeadProperties(call.node, call.caller).update(path, texts)

    def reclaim_and_store() -> None:
        DeadProperties(call.node, call.caller).reclaim_quota()
        store()

    walks, account = call.node.limits.walks, call.memory.owner
    count = sum(1 for one in changes.values() if one is not None for _ in one.iter())
    try:
        await (walks.run(store, account) if count > _MAX_INLINE_ELEMENTS else run(store))
    except QuotaError:
        await walks.run(reclaim_and_store, account)
