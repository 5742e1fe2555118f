"""Public links, as the shares of type 3 in the OCS Share API.

A setting that a link cannot have is refused, never ignored. An existing link keeps its kind and
its password: concurrent changes of a key are merged without regard to either
(`core.auth.api_keys.merge_records`), so a password that was added later could be lost. An earlier
expiry survives such a merge, and is less than a revocation, so any key may set one.
"""

import dataclasses
import re
from collections.abc import Callable, Iterator
from datetime import UTC, date, datetime, time
from typing import Final
from uuid import UUID

from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth import delegation
from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.public_links import PublicLink
from aeorsync.core.paths import TreePath
from aeorsync.core.times import MINUTE_MS, utc_datetime
from aeorsync.errors import BadRequestError, ConflictError, DeniedError, NotFoundError
from aeorsync.node.adapters.nextcloud import ocs
from aeorsync.node.adapters.nextcloud.accounts import names_of
from aeorsync.node.adapters.nextcloud.file_ids import FileIds
from aeorsync.node.adapters.nextcloud.layout import Layout
from aeorsync.node.adapters.nextcloud.listings import media_type_of
from aeorsync.node.adapters.nextcloud.ocs import Fields
from aeorsync.node.api.accounts.key_visibility import manager_of
from aeorsync.node.api.accounts.keys import commit_revocation, issue_key
from aeorsync.node.api.accounts.public_links import PublicLinkRequest, link_base_url, link_item
from aeorsync.node.api.accounts.replies import KeyRequest
from aeorsync.node.api.dav.resources import resource_at
from aeorsync.node.api.request import credentials
from aeorsync.node.api.state.node import Caller
from aeorsync.node.api.web.endpoint import (
    Call,
    Json,
)
from aeorsync.runtime import blocking

_API: Final = "/apps/files_sharing/api/v1"
_LINK_TYPE: Final = 3
_READ, _UPLOAD, _RESHARE = 1, 4, 16
_MAX_ID: Final = 2**31 - 1  # Android reads an id as a 32-bit integer
_HIDDEN_PASSWORD: Final = "redacted"  # noqa: S105 - what an app gets instead, and may send back
_SETTINGS: Final = {"password", "expireDate", "permissions", "label", "name", "format"}
_OFF: Final = {"", "false", "0", "null", "[]"}
_DOWNLOAD_ALLOWED: Final = re.compile(
    r'\[\{(?:(?:"scope":"permissions"|"key":"download"|"(?:value|enabled|isEnabled)":true),?)+\}\]'
)
_CREATE_ANOTHER: Final = "nothing was changed. Delete this link, and create another"

routes = ocs.OcsRoutes()


# Requests and responses


async def _receive_fields(call: Call, *others: str) -> Fields:
    """Return the fields of a request. Refuse unsupported settings."""
    fields = await ocs.receive_fields(call)
    if fields.get("shareType", str(_LINK_TYPE)) != str(_LINK_TYPE):
        raise DeniedError(
            "an app can share only by a public link; nothing was changed. To share with a person, "
            "use the console"
        )
    if fields.get("permissions") == str(_UPLOAD):
        fields.pop("publicUpload", None)
    if _DOWNLOAD_ALLOWED.fullmatch("".join(fields.get("attributes", "").split())):
        del fields["attributes"]
    for name, text in fields.items():
        if name not in _SETTINGS and name not in others and text.lower() not in _OFF:
            raise BadRequestError(
                f"the links of this server do not support {name[:40]}; nothing was changed"
            )
    return fields


def _is_upload_link(fields: Fields, *, default: bool) -> bool:
    text = fields.get("permissions", "")
    if text not in {"", *(str(bit | more) for bit in (_READ, _UPLOAD) for more in (0, _RESHARE))}:
        raise BadRequestError(
            "a link allows either viewing or uploading, and never editing; nothing was changed"
        )
    return bool(int(text) & _UPLOAD) if text else default


def _expiry_ms(call: Call, text: str) -> int:
    """Return the start of a day in UTC, which must be a possible end of a link."""
    try:
        start = datetime.combine(date.fromisoformat(text[:10]), time(), UTC)
    except ValueError as error:
        raise BadRequestError(
            "a link needs an expiry date, such as 2031-12-24; nothing was changed"
        ) from error
    expires_at, now = int(start.timestamp()) * 1000, call.node.wall.now_ms()
    if not now < expires_at <= delegation.expiry_ms(now, delegation.MAX_DAYS):
        raise BadRequestError(
            f"the expiry date must be within the next {delegation.MAX_DAYS} days; nothing was "
            "changed"
        )
    return expires_at


def _expiry_date(record: KeyRecord) -> str:
    return utc_datetime(record.expires_at).date().isoformat()


def _share_id(key_id: UUID) -> int:
    return key_id.int % _MAX_ID + 1


def _visible_links(call: Call, *, reshares: bool) -> Iterator[tuple[KeyRecord, PublicLink, bool]]:
    """Yield the valid links, and whether each is the caller's. Blocking.

    ``reshares`` adds those that the caller's person sees in the console.
    """
    manager = viewer = manager_of(call.node, call.caller)
    if reshares and call.caller.login:
        viewer = manager_of(call.node, dataclasses.replace(call.caller, login="person"))
    for record in manager.records:
        if record.public_link is not None and record.is_usable(manager.now_ms):
            is_own = record.key_id in manager.own_ids
            if is_own or (reshares and viewer.may("see", record)):
                yield record, record.public_link, is_own


def _no_link_error() -> NotFoundError:
    return NotFoundError("there is no such link; it may have expired")


async def _requested_link(call: Call) -> tuple[KeyRecord, PublicLink]:
    text = call.request.scope["path_params"]["id"]
    links = await blocking.run(list, _visible_links(call, reshares=True))
    matching = [row for row in links if str(_share_id(row[0].key_id)) == text]
    if not matching:
        raise _no_link_error()
    if len(matching) > 1:
        raise ConflictError("two links have this number; nothing was changed. Use the console")
    record, link, is_own = matching[0]
    if not is_own:
        raise DeniedError("this link was made elsewhere; nothing was changed. Use the console")
    return record, link


async def _describe(
    call: Call, is_wanted: Callable[[KeyRecord, TreePath], bool], *, reshares: bool = False
) -> list[dict[str, object]]:
    """Describe some of the caller's links. Those that do not work now are omitted."""
    node, base, layout = call.node, link_base_url(call), Layout(call.caller)

    def describe_all() -> Iterator[dict[str, object]]:
        for record, link, is_own in _visible_links(call, reshares=reshares):
            path = TreePath(link.path)
            if not is_wanted(record, layout.to_app(path)):
                continue
            item = link_item(node, base, record, link, call.caller.access)
            with node.repository.view() as view:
                resource = resource_at(view, path, EVERYTHING)
                if item.state != "open" or resource is None:
                    continue
                ids = FileIds(node, view)
                file_id = ids.of(path, resource.created)
            user_id, user_name = names_of(node, Caller(record.user_id))
            url = (is_own and item.url) or ""  # another's address would outlast the app's login
            password = _HIDDEN_PASSWORD if item.has_password else None
            yield {
                "id": str(_share_id(record.key_id)),  # Android needs it before the URL
                "share_type": _LINK_TYPE,
                "item_type": "folder" if resource.is_folder else "file",
                "path": layout.to_app(path),
                "file_target": f"/{paths.name(path)}",
                "mimetype": media_type_of(resource) or "httpd/unix-directory",
                "permissions": _UPLOAD if link.hand_in else _READ,
                "stime": record.created_at // 1000,
                "expiration": f"{_expiry_date(record)} 00:00:00",
                "url": url,
                "token": url.rpartition("/")[2],
                "note": "",
                "hide_download": 0,
                **dict.fromkeys(("label", "name"), record.label or ""),
                **dict.fromkeys(("password", "share_with"), password),
                **dict.fromkeys(("item_source", "file_source"), file_id),
                **dict.fromkeys(("uid_owner", "uid_file_owner"), user_id),
                **dict.fromkeys(("displayname_owner", "displayname_file_owner"), user_name),
                **dict.fromkeys(("can_edit", "can_delete"), is_own),
            }

    return await call.run_queued(lambda: list(describe_all()))


async def _describe_link(call: Call, key_id: UUID) -> dict[str, object]:
    described = await _describe(call, lambda record, _: record.key_id == key_id)
    if not described:
        raise _no_link_error()
    return described[0]


# Routes


@routes.serve("GET", _API + "/sharees")
async def find_sharees(_call: Call) -> object:
    """Find nobody to share with, since an app can create only links."""
    kinds = ("users", "groups", "remotes", "remote_groups", "emails")
    nobody: dict[str, object] = {kind: [] for kind in kinds}
    return {"exact": nobody, **nobody}


@routes.serve("GET", _API + "/shares")
async def list_links(call: Call) -> object:
    """List the caller's links: all, those to a path, or those to the entries of a folder."""
    query = call.query
    text, is_of_entries = query.text("path"), query.flag("subfiles")
    wanted = paths.parse(text) if text else None

    def is_wanted(_: KeyRecord, path: TreePath) -> bool:
        if wanted is None or not is_of_entries:
            return wanted in {None, path}
        return path != wanted and paths.parent(path) == wanted

    if query.flag("shared_with_me"):
        return []
    return await _describe(call, is_wanted, reshares=query.flag("reshares"))


@routes.serve("GET", _API + "/shares/{id}")
async def show_link(call: Call) -> object:
    """Describe a link."""
    record, _ = await _requested_link(call)
    return [await _describe_link(call, record.key_id)]


@routes.serve("POST", _API + "/shares", writes=True)
async def create_link(call: Call) -> object:
    """Create a link for viewing or for uploads."""
    fields, minutes = await _receive_fields(call, "path", "shareType"), None
    if not (fields.get("path") and fields.get("shareType")):
        raise BadRequestError("specify path and shareType; nothing was changed")
    layout, app_path = Layout(call.caller), paths.parse(fields["path"])
    path = layout.to_server(app_path)
    if app_path != paths.ROOT and paths.is_inside(layout.top, path):
        raise DeniedError("this link would show your own files too; choose a folder inside")
    if text := fields.get("expireDate"):
        minutes = -((call.node.wall.now_ms() - _expiry_ms(call, text)) // MINUTE_MS)
    request = KeyRequest(
        label=fields.get("label") or fields.get("name") or None,
        expires_in_minutes=minutes,
        public_link=PublicLinkRequest(
            path=path,
            hand_in=_is_upload_link(fields, default=False),
            password=fields.get("password") or None,
        ),
    )
    created: Json[bytes] = await issue_key(
        replace(call, idempotency=None), request, lambda _, record: Json(record.key_id.bytes)
    )
    return await _describe_link(call, UUID(bytes=bytes(created.body)))


async def _is_current_password(call: Call, key_id: UUID, stored: str | None, text: str) -> bool:
    """Whether an app has only repeated the password of a link, or its absence."""
    if stored is None or text in {"", _HIDDEN_PASSWORD}:
        return bool(stored) == bool(text)
    address, now = credentials.client_address(call.request.scope), call.node.wall.monotonic()
    return await call.node.limits.link_passwords.check(key_id, stored, text, address, now)


@routes.serve("PUT", _API + "/shares/{id}", writes=True)
async def change_link(call: Call) -> object:
    """Change the label or the expiry of a link."""
    fields = await _receive_fields(call)
    record, link = await _requested_link(call)
    key_id, changes = record.key_id, dict[str, object]()
    await _describe_link(call, key_id)  # a suspended link is missing
    if _is_upload_link(fields, default=link.hand_in) != link.hand_in:
        raise BadRequestError(
            f"a link cannot switch between viewing and uploading; {_CREATE_ANOTHER}"
        )
    password = fields.get("password")
    if password is not None and not await _is_current_password(
        call, key_id, link.password_hash, password
    ):
        raise BadRequestError(f"a password can be chosen only for a new link; {_CREATE_ANOTHER}")
    if (label := fields.get("label", fields.get("name"))) is not None:
        changes["label"] = delegation.check_label(label) or link.title
    if (text := fields.get("expireDate")) is not None and text[:10] != _expiry_date(record):
        changes["expires_at"] = _expiry_ms(call, text)

    def apply_changes(old: KeyRecord) -> KeyRecord:
        new = replace(old, **changes)
        if new.expires_at > old.expires_at and not call.caller.is_root:
            raise BadRequestError(
                f"this link cannot last beyond {_expiry_date(old)}; {_CREATE_ANOTHER}"
            )
        return new

    if changes:
        await blocking.await_result(
            call.node.accounts.update_key(key_id, apply_changes, call.intent)
        )
    return await _describe_link(call, key_id)


@routes.serve("DELETE", _API + "/shares/{id}", writes=True)
async def delete_link(call: Call) -> object:
    """Revoke a link."""
    record, _ = await _requested_link(call)
    await commit_revocation(replace(call, idempotency=None), record.key_id, with_descendants=False)
    return []
