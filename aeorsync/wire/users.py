"""The responses about users, their passwords and their sign-ins."""

from collections.abc import Sequence
from uuid import UUID

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.core.auth.api_keys import LoginKind, RuleList
from aeorsync.wire.bodies import ListReply
from aeorsync.wire.devices import RevokedItem


class UserName(msgspec.Struct, frozen=True):
    """The id and name of a user."""

    user_id: UUID
    username: str


class UserNames(ListReply, frozen=True):
    """A list of user ids and names, oldest first."""

    items: list[UserName]


class UserReply(msgspec.Struct, frozen=True, kw_only=True):
    """A user.

    Attributes:
        user_id: Permanent id of the user.
        username: Name of the user.
        email: Email address, for information only. No mail is sent to it.
        tags: Free-form tags for people and programs.
        rules: Rules that limit all of the user's keys.
        bounds: Additional lists of rules, from ``hide`` or from concurrent changes. Setting
            ``rules`` again clears them.
        is_active: Whether the user's keys are accepted.
        created_at: When the user was created.
        updated_at: When the user was last changed.
        is_duplicate: Whether an older user has the same name, because two nodes assigned it
            concurrently.
        follow: The paths whose rules follow a file or folder. Absent if there are none.
        reduced: The granted paths in which this change took permissions away. Absent if none.
    """

    user_id: UUID
    username: str
    email: str | None
    tags: tuple[str, ...]
    rules: RuleList
    bounds: tuple[RuleList, ...]
    is_active: bool
    created_at: int
    updated_at: int
    is_duplicate: bool
    follow: tuple[str, ...] | UnsetType = UNSET
    reduced: list[str] | UnsetType = UNSET


class UsersReply(ListReply, frozen=True):
    """A list of users, oldest first."""

    items: list[UserReply]


class CurrentPerson(msgspec.Struct, frozen=True, kw_only=True):
    """The person who is signed in.

    Attributes:
        name: The person's name. Null if the caller is no login.
        login: ``person``, or ``app`` for an app password.
        is_admin: Whether the caller is an administrator's login.
        folder: The person's own folder, or null.
        owned: The folders in which the caller may share with people.
        shared: The outermost files and folders that the person has outside the own folder, and the
            outermost editable ones. An administrator's ``/`` is not among them.
        has_password: Whether the person has set a password.
        needs_current_password: Whether this login must give the password to change it.
        is_sso: Whether this login comes from single sign-on.
    """

    name: str | None = None
    login: LoginKind | None = None
    is_admin: bool = False
    folder: str | None = None
    owned: Sequence[str] = ()
    shared: Sequence[str] = ()
    has_password: bool = False
    needs_current_password: bool = False
    is_sso: bool = False


class LoginMade(msgspec.Struct, frozen=True, kw_only=True):
    """A computer that is signed in.

    Attributes:
        key: The API key of the login. It has all shares of its person.
        key_id: Id of the key, and of the device.
        name: The name of the device.
    """

    key: str
    key_id: UUID
    name: str


class PasswordSet(msgspec.Struct, frozen=True, omit_defaults=True):
    """The result of setting a password.

    Attributes:
        signed_out: Number of other logins and app passwords that were revoked.
        made: The links, keys and guests that ended with them, if any.
        kept: The shares and other people's logins that were made on them and stay, if any.
    """

    signed_out: int
    made: tuple[RevokedItem, ...] = ()
    kept: tuple[RevokedItem, ...] = ()


class SignInLink(msgspec.Struct, frozen=True):
    """A link that signs a browser in to the console.

    Attributes:
        url: The single-use link. If there is no key to sign in with, the plain console URL.
        expires_at: When the link expires.
        node_url: The base URL at which other machines can use the link.
    """

    url: str
    expires_at: int
    node_url: str
