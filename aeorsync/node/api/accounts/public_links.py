"""Creates public links and reports their status. `api.public_links` serves visitors.

A public link is a key, so `POST /auth/keys` creates it. It never has more permissions than the key
that created it.
"""

from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth import delegation, public_links
from aeorsync.core.auth.access import Access, Op, not_found_error
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.people import MAX_PASSWORD_LENGTH
from aeorsync.core.auth.public_links import DEFAULT_UPLOAD_BYTES, PublicLink
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.versions import Kind
from aeorsync.errors import BadRequestError, DeniedError, ReadOnlyError
from aeorsync.node.api.address_list import url_for_other_machines
from aeorsync.node.api.request.permissions import has_visible_entry
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.access.bound_rules import is_link_served, merged_identities
from aeorsync.node.storage.access.public_links import LinkUsage
from aeorsync.node.storage.access.reach import reach_of, route_of
from aeorsync.node.storage.commit import path_state
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.tree.items import IMPLICIT
from aeorsync.node.storage.tree.private_folders import is_private_part
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.public_links import LinkStatus, PublicLinkItem, PublicLinkMade


class PublicLinkRequest(RequestBody, kw_only=True):
    """The settings of a new public link.

    Attributes:
        path: The file or folder to share. An upload link requires a folder.
        title: Title of the link's page. Defaults to the name of the file or folder.
        hand_in: Whether this is an upload link, whose visitors can upload files but see none.
        password: The password that visitors must enter.
        downloads: Number of downloads after which the link expires.
        space: Maximum total size of uploads in bytes. Defaults to 10 GB.
    """

    path: str
    title: str | None = None
    hand_in: bool = False
    password: str | None = None
    downloads: int | None = None
    space: int | None = None


def link_base_url(call: Call) -> str:
    """Return the base URL at which people reach public links."""
    node = call.node
    return node.sharing.url or node.own_addresses.public_url or url_for_other_machines(call)


async def as_public_link(call: Call, record: KeyRecord, request: PublicLinkRequest) -> KeyRecord:
    """Convert the record of a new key into that of a public link."""
    node, path = call.node, paths.parse(request.path)
    if not node.sharing.is_enabled:
        raise DeniedError("public links are turned off on this node")
    _validate_link_request(request)
    access = call.caller.access
    # The link would have the administrator's full access, and show more than the home does.
    if access is call.caller.home_access and not access.may_read(path):
        raise DeniedError(f"{path} is not itself shared with you; no link was created")
    created, merged = await blocking.run(
        _check_shared_entry, node, access, path, hand_in=request.hand_in
    )
    title = delegation.check_label((request.title or "").strip()) or public_links.default_title(
        path
    )
    password = request.password
    link = PublicLink(
        secret_hash=public_links.digest(
            public_links.derive_link_secret(record.key_id, node.seal_secret)
        ),
        path=path,
        thing_created=created,
        merged=merged,
        title=title,
        shows_sender=True,
        hand_in=request.hand_in,
        password_hash=await node.limits.hasher.hash(password) if password else None,
        downloads=request.downloads,
        space=request.space or DEFAULT_UPLOAD_BYTES,
    )
    record = replace(record, label=record.label or title).with_public_link(link)
    may_write = request.hand_in or access.may(path, Op.CREATE)
    if created == IMPLICIT and path != ROOT and may_write:
        by = replace(call.intent, observer=None)
        with suppress(ReadOnlyError):
            await blocking.await_result(
                node.repository.commit(partial(_create_folder_entry, path), by)
            )
    return record


def _create_folder_entry(path: TreePath, draft: Draft) -> None:
    """Create an entry for an implicit folder.

    Otherwise the next write into the folder would create one, and links would treat it as a
    different folder. Links identify the folder by its creation time, which stays 0.
    """
    if draft.live(path) is None and draft.has_inside(paths.to_key(path)):
        draft.write(path, path_state.PathState(Kind.DIRECTORY, mtime=draft.now_ms * 1_000_000))


def _validate_link_request(request: PublicLinkRequest) -> None:
    if request.downloads is not None and (request.hand_in or request.downloads < 1):
        raise BadRequestError("downloads must be at least 1, and is not valid for an upload link")
    if request.space is not None and (not request.hand_in or request.space < 1):
        raise BadRequestError("space must be at least 1, and is only valid for an upload link")
    if request.password is not None and not 1 <= len(request.password) <= MAX_PASSWORD_LENGTH:
        raise BadRequestError(f"a password must have 1 to {MAX_PASSWORD_LENGTH} characters")


def _check_shared_entry(
    node: Node, access: Access, path: TreePath, *, hand_in: bool
) -> tuple[int, tuple[int, ...]]:
    """Check the entry to be shared; return its identity and `PublicLink.merged`. Blocking."""
    with node.repository.view() as view:
        visible = view.visible_at(path)
        if visible is not None:
            is_folder = visible.winner.is_folder
        elif hand_in or path == ROOT:
            is_folder = view.is_folder(path)
        else:
            is_folder = has_visible_entry(access, view, path)
        is_private = is_private_part(view, path, None if visible is None else visible.winner)
        created = IMPLICIT if visible is None else visible.winner.created
        merged = merged_identities(view, path, created)
    if hand_in:
        is_known = access.may_list(path) or access.may(path, Op.CREATE)
        if not (is_folder and is_known and access.may_inside_or_above(path, Op.CREATE)):
            raise not_found_error(path)
    elif not (access.may_list(path) if is_folder else visible and access.may_read(path)):
        raise not_found_error(path)
    if visible is not None and visible.winner.is_symlink:
        raise BadRequestError(f"{path} is a symlink; share its target instead")
    if is_private:
        raise BadRequestError(
            f"{path} belongs to a private folder, which a public link cannot show; no link "
            "was created. To share that folder: aeorsync private invite"
        )
    return created, merged


def new_link_reply(base: str, seal: bytes, record: KeyRecord, link: PublicLink) -> PublicLinkMade:
    """Return the response for a new link, given `link_base_url` and `Node.seal_secret`."""
    return PublicLinkMade(
        key_id=record.key_id,
        url=f"{base}/s/{public_links.derive_link_secret(record.key_id, seal)}",
        path=link.path,
        title=link.title,
        hand_in=link.hand_in,
        label=record.label,
        expires_at=record.expires_at,
        rules=record.rules,
        user_id=record.user_id,
        created_at=record.created_at,
    )


def is_link_path_hidden(record: KeyRecord, access: Access) -> bool:
    """Whether a key is a link to a path hidden from the caller, for example after a move."""
    link = record.public_link
    if link is None or access.may_know_exists(link.path) or access.may_list(link.path):
        return False
    return not (link.hand_in and access.may(link.path, Op.CREATE))


def link_item(
    node: Node, base: str, record: KeyRecord, link: PublicLink, access: Access
) -> PublicLinkItem:
    """Return the listing item of a link for a caller with this access. Blocking."""
    use = node.accounts.public_links.total_usage(record.key_id)
    use += node.limits.link_usage.buffered_uses(record.key_id)
    secret = public_links.derive_link_secret(record.key_id, node.seal_secret)
    is_known = public_links.digest(secret) == link.secret_hash
    with node.repository.view() as view:
        state = link_state(node, view, record, link, use)
    is_visible = not is_link_path_hidden(record, access)
    reach = reach_of(node.accounts, route_of(node.accounts, record), TreePath(link.path))
    if state == "open" and not (is_visible and reach):
        state = "resting"
    return PublicLinkItem(
        url=f"{base}/s/{secret}" if is_known and is_visible else None,
        path=link.path if is_visible else "",
        title=link.title,
        hand_in=link.hand_in,
        has_password=link.password_hash is not None,
        most_downloads=link.downloads,
        space=link.space,
        downloads=use.downloads,
        handed_in=use.handed_in,
        last_used_at=use.last_used_at or None,
        state=state,
    )


def link_state(
    node: Node, view: View, record: KeyRecord, link: PublicLink, use: LinkUsage
) -> LinkStatus:
    """Return the state of a link in a view of the tree."""
    if (
        not record.is_usable(node.wall.now_ms())
        or link.is_used_up(use.downloads)
        or not node.accounts.has_active_user(record)
    ):
        return "ended"
    return "open" if is_link_served(link, view) else "resting"
