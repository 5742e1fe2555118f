"""`/auth/person` and `/auth/people`: who is signed in, and who else is here; and new people.

An invitation (`api.accounts.invitations`) can name a person in two ways. With ``sign_in``, its
code creates a login (`core.auth.people`). Without, it gives one folder to one device of that user.
"""

from collections.abc import Sequence
from uuid import UUID

import msgspec

from aeorsync.api.accounts.key_visibility import owned_folders
from aeorsync.api.request import permissions
from aeorsync.api.request.parameters import Query
from aeorsync.api.state.node import Caller, Node
from aeorsync.api.web.endpoint import (
    NO_STORE,
    Access,
    Call,
    Json,
    Parameter,
    Routes,
    json_response,
)
from aeorsync.core import paths
from aeorsync.core.auth import devices, people
from aeorsync.core.auth.access import Access as KeyAccess
from aeorsync.core.auth.access import Op
from aeorsync.core.auth.api_keys import KeyRecord, LoginKind
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import decode_entry
from aeorsync.errors import ConflictError, DeniedError
from aeorsync.runtime import blocking, randomness
from aeorsync.storage.commit.intent import Intent
from aeorsync.storage.records.people import ShareTerms

routes = Routes()


class CurrentPerson(msgspec.Struct, frozen=True, kw_only=True):
    """The person who is signed in.

    Attributes:
        name: The person's name. Null if the caller is no login.
        login: ``person``, or ``app`` for an app password.
        is_admin: Whether the caller is an administrator's login.
        folder: The person's own folder, or null.
        owned: The folders in which the caller may share with people.
        has_password: Whether the person has set a password.
        needs_current_password: Whether this login must give the password to change it.
        is_sso: Whether this login comes from single sign-on.
    """

    name: str | None = None
    login: LoginKind | None = None
    is_admin: bool = False
    folder: str | None = None
    owned: Sequence[str] = ()
    has_password: bool = False
    needs_current_password: bool = False
    is_sso: bool = False


class PersonItem(msgspec.Struct, frozen=True, kw_only=True):
    """A user who has a login, a share or a password.

    Attributes:
        user_id: Id of the user.
        name: The person's name.
        is_admin: Whether the person is an administrator.
        is_active: False if the person is suspended.
        folder: The person's own folder, if there is one and the caller may see it.
        bytes: The size of the files in that folder, if it was requested.
    """

    user_id: UUID
    name: str
    is_admin: bool
    is_active: bool
    folder: str | None
    bytes: int | None = None


class PeopleReply(msgspec.Struct, frozen=True):
    """The people of the cluster, oldest first."""

    items: list[PersonItem]


@routes.add("GET", "/auth/person", access=Access.USER)
async def show_person(call: Call) -> Json[CurrentPerson]:
    """Get the person who is signed in."""
    person = await blocking.run(describe_person, call.node, call.caller)
    return json_response(person, headers=NO_STORE)


@routes.add(
    "GET",
    "/auth/people",
    access=Access.USER,
    parameters=(
        Parameter("sizes", {"type": "boolean"}, "For administrators: measure the own folders."),
    ),
)
async def list_people(call: Call) -> Json[PeopleReply]:
    """List the people with whom folders can be shared. Needs a person's login or a root key."""
    require_person(call, "list people")
    has_sizes = Query.from_call(call).flag("sizes") and call.caller.is_root

    def describe_all() -> list[PersonItem]:
        listed = find_people(call.node, call.caller)
        return [_with_size(call.node, person) for person in listed] if has_sizes else listed

    return json_response(PeopleReply(await call.run_queued(describe_all)), headers=NO_STORE)


def _with_size(node: Node, person: PersonItem) -> PersonItem:
    if person.folder is None:
        return person
    size = 0
    with node.repository.view() as view:
        for _, data in view.walk(TreePath(person.folder)):
            blocking.raise_if_cancelled()
            size += visible_versions(decode_entry(data)).winner.content.size
    return msgspec.structs.replace(person, bytes=size)


def require_person(call: Call, action: str) -> None:
    """Reject a caller that is neither a person's login nor root."""
    if call.caller.login != "person" and not call.caller.is_root:
        raise DeniedError(
            f"only a person who is signed in can {action}; nothing was changed. To sign in: "
            "aeorsync login ADDRESS --user NAME"
        )


def describe_person(node: Node, caller: Caller) -> CurrentPerson:
    """Return what a caller may know of its own account. Blocking."""
    accounts = node.accounts
    key = None if caller.login_id is None else accounts.by_id(caller.login_id)
    user = None if key is None else accounts.users.get(key.user_id)
    if key is None or user is None:
        return CurrentPerson(owned=owned_folders(accounts, caller))
    has_password = accounts.passwords.get(str(user.user_id)) is not None
    return CurrentPerson(
        name=user.username,
        login=caller.login,
        is_admin=caller.is_root,
        folder=people.own_folder(accounts.grants_of(user.user_id)),
        owned=owned_folders(accounts, caller),
        has_password=has_password,
        needs_current_password=has_password and node.wall.now_ms() >= (key.may_reset_until or 0),
        is_sso=bool(key.is_sso),
    )


def find_people(node: Node, caller: Caller) -> list[PersonItem]:
    """Return the users who are people. Blocking."""
    accounts, now_ms = node.accounts, node.wall.now_ms()
    valid = [key for key in accounts.all() if key.is_usable(now_ms)]
    ids = {str(key.user_id) for key in valid if key.login or key.is_share}
    ids.update(name for name, _ in accounts.passwords.all())

    def describe(user: UserRecord) -> PersonItem:
        shares = [key for key in valid if key.device == user.user_id]
        folder = people.own_folder(shares)
        return PersonItem(
            user_id=user.user_id,
            name=user.username,
            is_admin=any(map(people.makes_administrator, shares)) and not any(user.rule_lists),
            is_active=user.is_active,
            folder=folder if folder and caller.access.may(folder, Op.READ) else None,
        )

    return [describe(user) for user in accounts.users.all() if str(user.user_id) in ids]


async def find_user(call: Call, name: str) -> UserRecord | None:
    """Return the user of a name, or None. Raises `ConflictError` if there are several."""
    users = await blocking.run(call.node.accounts.users.named, name)
    if len(users) > 1:
        raise ConflictError(
            f"{len(users)} users are called {name}; rename one of them first. Nothing was shared"
        )
    return users[0] if users else None


def require_can_use(user: UserRecord, folder: TreePath | None, role: people.Role) -> None:
    """Raise `ConflictError` if a user is suspended, or could not use a role in a folder."""
    limits = KeyAccess.from_rule_lists(
        [(rule.glob, rule.permitted) for rule in rules] for rules in user.rule_lists
    )
    if not user.is_active:
        problem = f"{user.username} is suspended; reactivate the user first"
    elif (folder, role) == (paths.ROOT, "own") and not limits.is_unrestricted:
        problem = f"{user.username} is limited by permissions; remove them first (--no-rules)"
    elif folder and not _allows(limits, folder, may_write=role != "view"):
        problem = (
            f"the permissions of {user.username} do not allow them to "
            f"{'read' if role == 'view' else 'edit'} {folder}; add the folder to their "
            "permissions first"
        )
    else:
        return
    raise ConflictError(f"{problem}. Nothing was shared")


def _allows(access: KeyAccess, folder: TreePath, *, may_write: bool) -> bool:
    needed = (Op.READ, Op.UPDATE) if may_write else (Op.READ,)
    return all(access.may_inside(folder, op) or access.may(folder, op) for op in needed)


def _new_user(node: Node, name: str) -> UserRecord:
    now = node.wall.now_ms()
    return UserRecord(user_id=randomness.uuid(), username=name, created_at=now, updated_at=now)


async def owner_for_person(call: Call, name: str, folder: TreePath, *, may_write: bool) -> UUID:
    """Return the user to whom an invited person's key will belong. Root may create that user.

    Raises:
        DeniedError: The caller lacks the access that it wants to grant.
        ConflictError: The name is ambiguous, or the user could not use the access.
    """
    caller = call.caller
    if not caller.is_root:
        if not _allows(caller.access, folder, may_write=may_write):
            verb = "edit" if may_write else "read"
            raise DeniedError(f"you may not {verb} {folder}, so you cannot grant that")
        return caller.user
    user = await find_user(call, name)
    if user is None:
        adding = call.node.accounts.users.add(_new_user(call.node, name), call.intent)
        return (await blocking.await_result(adding)).user_id
    require_can_use(user, folder, "edit" if may_write else "view")
    return user.user_id


class SignInTerms(msgspec.Struct, frozen=True, kw_only=True):
    """What an invitation to sign in gives to its person."""

    name: str
    path: TreePath | None  # a folder to share, and to sync first
    may_write: bool
    days: int | None
    with_history: bool
    is_admin: bool
    has_folder: bool


async def prepare_sign_in(call: Call, terms: SignInTerms) -> tuple[UserRecord, TreePath]:
    """Create what is missing of a person. Return the user, and the folder to sync first."""
    node, caller = call.node, call.caller
    require_person(call, "create a code that signs someone in")
    known = await find_user(call, terms.name)
    is_self = known is not None and known.user_id == caller.user
    if not caller.is_root and (terms.is_admin or not is_self):
        raise DeniedError("only an administrator can invite another person; nothing was changed")
    user = known or _new_user(node, terms.name)
    require_can_use(user, paths.ROOT if terms.is_admin else None, "own")
    held = await blocking.run(node.accounts.grants_of, user.user_id)
    if terms.path is not None:
        permissions.require_folder_access(call, terms.path)
    if is_self:
        return user, terms.path or _first_folder(held)
    is_person = user.user_id in {
        person.user_id for person in await blocking.run(find_people, node, caller)
    }
    has_new_folder = terms.has_folder and not is_person and not any(user.rule_lists)
    folder = paths.parse(f"/{user.username}") if has_new_folder else None
    owned = [path for path in (folder, paths.ROOT if terms.is_admin else None) if path]
    shares = [ShareTerms(user.user_id, path, "own", made_on=caller.login_id) for path in owned]
    owned += (devices.folder_of(share) for share in held if share.is_owner)
    if terms.path is not None and not any(paths.is_inside(terms.path, path) for path in owned):
        role: people.Role = "edit" if terms.may_write else "view"
        require_can_use(user, terms.path, role)
        shares.append(
            ShareTerms(
                user.user_id, terms.path, role, terms.days, terms.with_history, caller.login_id
            )
        )
    if known is None or shares:
        rejection = await node.member.write_rejection_reason()
        by = Intent(
            author=caller.author_mark,
            write_check=lambda path: rejection or node.member.write_rejection_reason_at(path),
        )
        await blocking.await_result(
            node.people.prepare(None if known else user, folder, shares, by)
        )
    return user, terms.path or folder or _first_folder(held)


def _first_folder(shares: Sequence[KeyRecord]) -> TreePath:
    return people.own_folder(shares) or paths.ROOT
