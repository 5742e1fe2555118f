"""Says who reaches a path, and through what. Blocking.

Every reply about access comes from here. The rights are those that `Accounts.access` gives to
requests. Devices, logins and app passwords are not listed, because they have no rights of their
own. A device appears through its grants, and the others through their person's shares and rules.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple
from uuid import UUID

from aeorsync.core.auth import people
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.coverage import allowed_parts
from aeorsync.core.auth.expiry import NEVER_MS
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.bound_rules import is_link_served
from aeorsync.node.storage.tree.private_folders import has_private_store
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.shares import Through

WRITE_OPS: Final = (Op.CREATE, Op.UPDATE, Op.DELETE)


class Route(NamedTuple):
    """One way in which someone has access now."""

    record: KeyRecord  # for the rules of a person, a key without rules that has the user's id
    through: Through
    access: Access


class Reach(NamedTuple):
    """The rights that a route gives at a path, or anywhere inside it."""

    route: Route
    may_read: bool
    may_write: bool


def who_reaches(accounts: Accounts, path: TreePath, user_id: UUID | None = None) -> list[Reach]:
    """Return the routes of everyone, or of one user, that can read or change a file or folder."""
    reaches = (reach_of(accounts, route, path) for route in find_routes(accounts, user_id))
    return list(filter(None, reaches))


def reach_of(accounts: Accounts, route: Route | None, path: TreePath) -> Reach | None:
    """Return what a route allows at a path, or None if that is nothing."""
    with accounts.keys.repository.view() as view:
        if route is None or (route.through == "link" and has_private_store(view, path)):
            return None
        may_read = _allows(view, route.access, path, Op.READ)
        may_write = any(_allows(view, route.access, path, op) for op in WRITE_OPS)
    return Reach(route, may_read, may_write) if may_read or may_write else None


def _allows(view: View, access: Access, path: TreePath, op: Op) -> bool:
    """Whether an operation is allowed for a file, or for present or future files in a folder."""
    parts = allowed_parts(access, path, op)
    return any(_allows_in_part(view, access, part, op) for part in parts)


def _allows_in_part(view: View, access: Access, part: TreePath, op: Op) -> bool:
    """Whether an operation is possible at a path from `allowed_parts`, given the entry there."""
    if view.is_folder(part) or has_private_store(view, part):
        return access.may_inside(part, op)
    if view.visible_at(part) is None:
        return True  # either a file or a folder may appear there
    # It is a file. Nothing can be inside it, and it cannot be created again.
    return op is not Op.CREATE and access.may(part, op)


def find_routes(accounts: Accounts, user_id: UUID | None = None) -> Iterator[Route]:
    """Yield the routes of everyone, or of one user."""
    records = accounts.all()
    for record in (*records, *_keys_for_rules(accounts, records)):
        if user_id is not None and record.user_id != user_id:
            continue
        route = route_of(accounts, record)
        if route is not None:
            yield route


def route_of(accounts: Accounts, record: KeyRecord) -> Route | None:
    """Return the route of a key, link, grant or share, unless it has ended."""
    if record.is_device or not record.is_usable(accounts.keys.repository.now_ms()):
        return None
    if link := record.public_link:
        downloads = accounts.public_links.total_usage(record.key_id).downloads
        with accounts.keys.repository.view() as view:
            if link.is_used_up(downloads) or not is_link_served(link, view):
                return None
    try:
        access = accounts.access(record)
    except BadRequestError:
        return None  # rules that cannot be read allow nothing
    return None if access is None else Route(record, _through(record, access), access)


def _through(record: KeyRecord, access: Access) -> Through:
    # Any further layer of rules restricts the record's own rules.
    has_other_rules = len(access.layers) != 1
    is_full_administrator = people.makes_administrator(record) and not has_other_rules
    if access.is_unrestricted or is_full_administrator:
        return "administrator"
    match record.kind:
        case "share" if record.is_owner:
            return "ownership"
        case "share":
            return "group" if record.is_sso else "share"
        case "grant":
            return "guest"
        case "link":
            return "link"
        case _:
            # Only the keys from `_keys_for_rules` have the id of their user.
            return "rules" if record.key_id == record.user_id else "key"


def _keys_for_rules(accounts: Accounts, records: list[KeyRecord]) -> Iterator[KeyRecord]:
    """Yield a placeholder key for each person who has rules, so that the rules are a route too.

    A person is a user with a login, a share or a password.
    """
    person_ids = {key.user_id for key in records if key.login or key.is_share}
    for user in accounts.users.all():
        if user.rules and (user.user_id in person_ids or accounts.passwords.get(user.user_id)):
            yield KeyRecord(
                key_id=user.user_id,
                key_hash="0" * 64,
                user_id=user.user_id,
                created_at=user.created_at,
                expires_at=NEVER_MS,
            )
