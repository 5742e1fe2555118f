"""`/auth/person` and `/auth/people`: who is signed in, and who else is here; and new people.

An invitation (`api.accounts.invitations`) can name a person in two ways. With ``sign_in``, its
code creates a login (`core.auth.people`). Without, it gives one folder to one device of that user.
"""

from collections.abc import Iterable, Iterator, Sequence
from uuid import UUID

import msgspec
from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth import devices, people
from aeorsync.core.auth.access import NOTHING, Access, Op, outermost_paths
from aeorsync.core.auth.api_keys import KeyRecord, access_within
from aeorsync.core.auth.users import UserRecord
from aeorsync.core.globs import literal_prefix
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Content
from aeorsync.errors import ConflictError, DeniedError, NotFoundError
from aeorsync.node.api.accounts.key_visibility import owned_folders
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import (
    NO_STORE,
    Audience,
    Call,
    Json,
    Routes,
    flag_parameter,
    json_response,
)
from aeorsync.node.storage.access.accounts import Accounts
from aeorsync.node.storage.access.people import ShareTerms
from aeorsync.node.storage.chunk_access import file_chunk_ids
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.tree.snapshot_records import REPLACED
from aeorsync.runtime import blocking, randomness
from aeorsync.wire.sync import KeyedEntry
from aeorsync.wire.users import CurrentPerson

routes = Routes()


class PersonItem(msgspec.Struct, frozen=True, kw_only=True):
    """A user who has a login, a share or a password.

    Attributes:
        user_id: Id of the user.
        name: The person's name.
        is_admin: Whether the person is an administrator.
        is_active: False if the person is suspended.
        folder: The person's own folder, if there is one and the caller may see it.
        bytes: The size of the files in that folder, if it was requested.
        history_bytes: What its deleted files and earlier versions add to that on this node.
    """

    user_id: UUID
    name: str
    is_admin: bool
    is_active: bool
    folder: str | None
    bytes: int | None = None
    history_bytes: int | None = None


class PeopleReply(msgspec.Struct, frozen=True):
    """The people of the cluster, oldest first."""

    items: list[PersonItem]


@routes.add("GET", "/auth/person", access=Audience.USER)
async def show_person(call: Call) -> Json[CurrentPerson]:
    """Get the person who is signed in."""
    person = await blocking.run(describe_person, call.node, call.caller)
    return json_response(person, headers=NO_STORE)


@routes.add(
    "GET",
    "/auth/people",
    access=Audience.USER,
    parameters=(flag_parameter("sizes", "For administrators: measure the own folders."),),
)
async def list_people(call: Call) -> Json[PeopleReply]:
    """List the people with whom folders can be shared. Needs a person's login or a root key."""
    require_person(call, "list people")
    has_sizes = call.query.flag("sizes") and call.caller.is_root

    def describe_all() -> list[PersonItem]:
        listed = find_people(call.node, call.caller)
        return [_with_size(call.node, person) for person in listed] if has_sizes else listed

    return json_response(PeopleReply(await call.run_queued(describe_all)), headers=NO_STORE)


def _with_size(node: Node, person: PersonItem) -> PersonItem:
    if person.folder is None:
        return person
    repository = node.repository
    folder = TreePath(person.folder)
    size = 0
    past_chunks: set[bytes] = set()
    with repository.view() as view:
        for path in (folder, paths.from_key(REPLACED + paths.to_key(folder))):
            for content in _contents(view.tombstones(path, system=True)):
                past_chunks.update(file_chunk_ids(repository, content))
        for content in _contents(view.walk(folder)):
            size += content.size
            past_chunks.difference_update(file_chunk_ids(repository, content))
    history_size = sum(repository.store.chunk_sizes(past_chunks).values())
    return replace(person, bytes=size, history_bytes=history_size)


def _contents(entries: Iterable[KeyedEntry]) -> Iterator[Content]:
    for _, data in entries:
        blocking.raise_if_cancelled()
        yield decode_winner(data).content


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
    has_password = accounts.passwords.get(user.user_id) is not None
    folder = people.own_folder(accounts.grants_of(user.user_id))
    return CurrentPerson(
        name=user.username,
        login=caller.login,
        is_admin=caller.is_root,
        folder=folder,
        shared=_shared_paths(accounts, key, user, folder),
        owned=owned_folders(accounts, caller),
        has_password=has_password,
        needs_current_password=has_password and node.wall.now_ms() >= (key.may_reset_until or 0),
        is_sso=bool(key.is_sso),
    )


def _shared_paths(
    accounts: Accounts, login: KeyRecord, user: UserRecord, own_folder: TreePath | None
) -> list[str]:
    """Return `CurrentPerson.shared`, without what is suspended or forbidden by rules."""
    at_home = replace(login, is_home=True)
    access = accounts.access(at_home) or NOTHING
    granted = set(map(devices.folder_of, accounts.valid_grants(at_home)))
    if rules := accounts.bindings.in_force(user).rules:  # they include all usable shares
        granted = {
            TreePath(literal_prefix(rule.glob) or "/") for rule in rules if not rule.is_denial
        }
    readable = [
        path
        for path in granted
        if _allows(access, path, may_write=False)
        and not (own_folder and paths.is_inside(path, own_folder))
    ]
    # Only an editable share further out allows deleting a share itself.
    outermost_editable = [
        path
        for path in readable
        if _allows(access, path, may_write=True) and not access.may(path, Op.DELETE)
    ]
    return sorted({*outermost_paths(readable), *outermost_editable})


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
            folder=folder if folder and caller.access.may_read(folder) else None,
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
    limits = access_within(user.rule_lists)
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


def _allows(access: Access, folder: TreePath, *, may_write: bool) -> bool:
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

    path: TreePath | None  # a folder to share, and to sync first
    may_write: bool
    days: int | None
    with_history: bool
    is_admin: bool
    has_folder: bool


async def identify_person(
    call: Call, name: str, *, is_new: bool | None
) -> tuple[UserRecord, bool]:
    """Return the user whom a code will sign in, and whether that user has yet to be added."""
    require_person(call, "create a code that signs someone in")
    user = await find_user(call, name)
    if not call.caller.is_root and (user is None or user.user_id != call.caller.user):
        raise DeniedError("only an administrator can invite another person; nothing was changed")
    if user is None:
        if is_new is False:
            raise NotFoundError(f"there is no person {name}; nobody was added")
        return _new_user(call.node, name), True
    if is_new:
        raise ConflictError(f"{user.username} exists already; give the new person another name")
    return user, False


async def prepare_sign_in(
    call: Call, user: UserRecord, terms: SignInTerms, *, is_new: bool
) -> TreePath:
    """Create what is missing of a person. Return the folder to sync first."""
    node = call.node
    if terms.is_admin and not call.caller.is_root:
        raise DeniedError("only an administrator can make an administrator; nothing was changed")
    require_can_use(user, paths.ROOT if terms.is_admin else None, "own")
    if terms.path is not None:
        permissions.require_folder_access(call, terms.path)
    held = await blocking.run(node.accounts.grants_of, user.user_id)
    first_folder = people.own_folder(held) or paths.ROOT
    if user.user_id == call.caller.user:
        return terms.path or first_folder
    listed = await blocking.run(find_people, node, call.caller)
    is_new_person = all(person.user_id != user.user_id for person in listed)
    folder = None
    if terms.has_folder and is_new_person and not any(user.rule_lists):
        folder = paths.parse(f"/{user.username}")
    shares = _missing_shares(user, terms, folder, held, call.caller.login_id)
    if is_new_person or shares:
        by = await checked_intent(node, call.caller.author_mark)
        await blocking.await_result(
            node.people.prepare(
                user, folder, shares, by, is_new_user=is_new, is_new_person=is_new_person
            )
        )
    return terms.path or folder or first_folder


async def checked_intent(node: Node, author: int) -> Intent:
    """Return the intent for creating a folder in a request that is not handled as a write."""
    rejection = await node.member.write_rejection_reason()
    return Intent(
        author=author,
        write_check=lambda path: rejection or node.member.write_rejection_reason_at(path),
    )


def _missing_shares(
    user: UserRecord,
    terms: SignInTerms,
    new_folder: TreePath | None,
    held: Sequence[KeyRecord],
    made_on: UUID | None,
) -> list[ShareTerms]:
    shares = []
    if new_folder is not None:
        # It exposes no files, so it does not end with the login that has added the person.
        shares.append(ShareTerms(user.user_id, new_folder, "own"))
    if terms.is_admin:
        shares.append(ShareTerms(user.user_id, paths.ROOT, "own", made_on=made_on))
    owned = [share.path for share in shares]
    owned += (devices.folder_of(share) for share in held if share.is_owner)
    if terms.path is not None and not any(paths.is_inside(terms.path, path) for path in owned):
        role: people.Role = "edit" if terms.may_write else "view"
        require_can_use(user, terms.path, role)
        shares.append(
            ShareTerms(user.user_id, terms.path, role, terms.days, terms.with_history, made_on)
        )
    return shares
