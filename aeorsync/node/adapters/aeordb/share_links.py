"""`/files/share-link`: AeorDB's share link API, implemented with public links.

    POST    /files/share-link              {paths, permissions, expires_in_days, base_url}
    GET     /files/share-links?path=/a     lists the links created by the caller's keys
    DELETE  /files/share-links/{key_id}    revokes a link

A public link covers one path and allows either viewing or uploading, not both. Requests for
AeorDB's other capabilities are rejected. If a DELETE request names no link, it deletes the file at
that path instead.
"""

from typing import Final
from urllib.parse import urlsplit
from uuid import UUID

import msgspec
from msgspec.structs import replace
from starlette.requests import Request

from aeorsync.core import paths
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError, PreconditionError
from aeorsync.node.api.accounts.key_visibility import manager_of
from aeorsync.node.api.accounts.keys import issue_key
from aeorsync.node.api.accounts.public_links import (
    PublicLinkRequest,
    is_link_path_hidden,
    link_base_url,
    new_link_reply,
)
from aeorsync.node.api.accounts.replies import KeyRequest
from aeorsync.node.api.files import changes
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    NO_STORE,
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    json_response,
    text_parameter,
)
from aeorsync.node.api.web.replies import DeletedReply
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import RequestBody

_FILES: Final = b"/files/"
_VIEW_FLAGS: Final = frozenset("rl")
_UPLOAD_FLAGS: Final = frozenset("c")
_UNSET: Final = frozenset("-.")
routes = Routes()


class ShareLinkRequest(RequestBody, kw_only=True):
    """A request for a share link, in AeorDB's format.

    Attributes:
        paths: Exactly one path.
        permissions: Eight flags: ``-r--l---`` to view, ``c-------`` to upload.
        expires_in_days: Days until the link expires. The default is 30.
        base_url: The base URL of the link. Only its scheme and host are used.
    """

    paths: list[str]
    permissions: str | None = None
    expires_in_days: int | None = None
    base_url: str | None = None


class ShareLink(msgspec.Struct, frozen=True, kw_only=True):
    """A share link, in AeorDB's format.

    Attributes:
        url: The URL of the link.
        token: The secret part of the URL. It is not a bearer token.
        key_id: The ID of the link.
        permissions: Eight flags.
        expires_at: The expiry time, in ms since the Unix epoch.
        paths: The shared path.
    """

    url: str
    token: str
    key_id: UUID
    permissions: str
    expires_at: int
    paths: list[str]


class ShareLinks(msgspec.Struct, frozen=True):
    """The links to a path."""

    path: str
    links: list[ShareLink]


class ShareLinkRevoked(msgspec.Struct, frozen=True):
    """A revoked link."""

    revoked: bool
    key_id: UUID


@routes.add(
    "POST",
    "/files/share-link",
    access=Audience.USER,
    request=ShareLinkRequest,
    status=201,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
)
async def create_share_link(call: Call) -> Json[ShareLink]:
    """Create a public link, using AeorDB's request format."""
    body = await call.body(ShareLinkRequest)
    if len(body.paths) != 1:
        raise BadRequestError(
            "a public link covers exactly one path; share a folder that contains all of the paths"
        )
    allowed = frozenset(body.permissions or "-r--l---") - _UNSET
    if allowed != _UPLOAD_FLAGS and not ("r" in allowed and allowed <= _VIEW_FLAGS):
        raise BadRequestError(
            "a public link allows either viewing (-r--l---) or uploading (c-------)"
        )
    link = PublicLinkRequest(path=body.paths[0], hand_in=allowed == _UPLOAD_FLAGS)
    request = KeyRequest(expires_in_days=body.expires_in_days, public_link=link)
    base = _url_origin(body.base_url) or link_base_url(call)
    return await issue_key(
        call,
        request,
        lambda _, record: json_response(_to_share_link(call.node, base, record), 201, NO_STORE),
    )


@routes.add(
    "GET",
    "/files/share-links",
    access=Audience.USER,
    parameters=(text_parameter("path", "The shared path."),),
    required_parameter="path",
    errors=(NotFoundError,),
)
async def list_links(call: Call) -> Json[ShareLinks]:
    """List the public links to a path, in AeorDB's format."""
    path = paths.parse(call.query.text("path") or "")
    found = await blocking.run(_active_links, call.node, call.caller, path)
    visible = (record for record in found if not is_link_path_hidden(record, call.caller.access))
    links = [_to_share_link(call.node, link_base_url(call), record) for record in visible]
    return json_response(ShareLinks(path, links), headers=NO_STORE)


@routes.add(
    "DELETE",
    "/files/share-links/{key_id}",
    access=Audience.USER,
    errors=(NotFoundError, ConflictError, PreconditionError),
    parameters=changes.DELETE_PARAMETERS,
    revisions=Revisions.FORKS,
)
async def revoke_share_link(call: Call) -> Json[ShareLinkRevoked] | Json[DeletedReply]:
    """Revoke a public link. If no link has this ID, delete the file at this path."""
    name = call.request.path_params["key_id"]
    links = await blocking.run(_active_links, call.node, call.caller, None)
    found = [record for record in links if str(record.key_id) == name.lower()]
    if not found:
        scope = {**call.request.scope, "path_prefix": _FILES}
        return await changes.delete(replace(call, request=Request(scope, call.request.receive)))
    key_id = found[0].key_id
    return await call.commit(
        lambda by: call.node.accounts.revoke([key_id], by),
        lambda _: json_response(ShareLinkRevoked(revoked=True, key_id=key_id)),
    )


def _active_links(node: Node, caller: Caller, path: TreePath | None) -> list[KeyRecord]:
    """Return a caller's active links, to one path or to all paths. Blocking."""
    now = node.wall.now_ms()
    return [
        record
        for record in manager_of(node, caller).own_keys
        if record.public_link is not None
        and record.is_usable(now)
        and path in {None, record.public_link.path}
    ]


def _to_share_link(node: Node, base: str, record: KeyRecord) -> ShareLink:
    link = record.public_link
    if link is None:
        raise NotFoundError("there is no such link")
    url = new_link_reply(base, node.seal_secret, record, link).url
    return ShareLink(
        url=url,
        token=url.rpartition("/")[2],
        key_id=record.key_id,
        permissions=record.rules[0].permitted,
        expires_at=record.expires_at,
        paths=[link.path],
    )


def _url_origin(url: str | None) -> str | None:
    """Return scheme and host of a URL; None if it has none."""
    try:
        parts = urlsplit(url or "")
    except ValueError:
        return None
    is_web = parts.scheme in {"http", "https"} and parts.netloc
    return f"{parts.scheme}://{parts.netloc}" if is_web else None
