"""Request and response bodies of `/auth/keys` and `/system/users`.

Times are milliseconds since the Unix epoch unless stated otherwise.
"""

from uuid import UUID

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.core.auth.api_keys import LoginKind, RuleList
from aeorsync.node.api.accounts.public_links import PublicLinkItem, PublicLinkRequest
from aeorsync.node.api.web.replies import ListReply
from aeorsync.wire.bodies import RequestBody


class KeyRequest(RequestBody, kw_only=True):
    """A request to create an API key.

    Attributes:
        label: Human-readable label.
        expires_in_days: Lifetime in days, clamped to the range 1 to 3650. Defaults to 730.
        expires_in_minutes: Lifetime in minutes instead of days, from one minute to ten years.
        rules: Ordered rules, each an object that maps one glob to its flags. Without rules, the
            key is limited only by its user and by the key that creates it. A login then creates
            an app password, which has all of its person's shares, and lasts 3650 days by default.
        user_id: The user that the key will belong to. Only root may name another user.
        public_link: Creates a public link instead, valid for 30 days by default. A link has no key
            text, and can be used only through its URL.
        follow: Paths whose rules follow the file or folder when it is renamed or moved. Other
            rules apply to whatever has their path.
        is_permanent: Whether the key lasts until it is revoked. This needs a root token that
            belongs to no API key, which only a holder of the signing key can make.
    """

    label: str | None = None
    expires_in_days: int | None = None
    expires_in_minutes: int | None = None
    rules: list[dict[str, str]] | None = None
    user_id: UUID | None = None
    public_link: PublicLinkRequest | None = None
    follow: tuple[str, ...] = ()
    is_permanent: bool = False


class KeyPatch(RequestBody, kw_only=True):
    """Changes to an API key.

    Attributes:
        expires_in_days: New lifetime in days from now. Only root may set this.
        rules: New rules, in the same format as for a new key. Only root may set this.
        user_id: The new owner of a public link, so that it keeps working without its creator. Only
            root may set this.
        follow: Paths whose rules follow the file or folder when it is renamed or moved. Other
            rules apply to whatever has their path.
    """

    label: str | UnsetType | None = UNSET
    expires_in_days: int | UnsetType = UNSET
    rules: list[dict[str, str]] | UnsetType = UNSET
    user_id: UUID | UnsetType = UNSET
    follow: tuple[str, ...] = ()


class KeyMade(msgspec.Struct, frozen=True, kw_only=True):
    """A newly created API key.

    Attributes:
        key: The full key. It is shown only once.
        expires_at: When the key expires.
        rules: The rules of the key, in order.
        user_id: The user that the key belongs to.
        warnings: Warnings about rules that may not grant what was intended. Absent if there are
            none.
    """

    key_id: UUID
    key: str
    label: str | None
    expires_at: int
    rules: RuleList
    user_id: UUID
    created_at: int
    warnings: tuple[str, ...] | UnsetType = UNSET


class AdminKeyMade(msgspec.Struct, frozen=True, kw_only=True):
    """An API key newly created by an administrator.

    Attributes:
        key_id: Id of the key.
        api_key: The full key. It cannot be retrieved again.
        user_id: The user that the key belongs to.
        created_at: Creation time in RFC 3339 format.
        label: Human-readable label.
        expires_at: When the key expires.
        rules: The rules of the key, in order.
        warnings: Warnings about rules that may not grant what was intended. Absent if there are
            none.
    """

    key_id: UUID
    api_key: str
    user_id: UUID
    created_at: str
    label: str | None
    expires_at: int
    rules: RuleList
    warnings: tuple[str, ...] | UnsetType = UNSET


class KeyItem(msgspec.Struct, frozen=True, kw_only=True):
    """An API key in a listing.

    Attributes:
        key_id: Id of the key.
        user_id: The user that the key belongs to.
        username: Name of the user, or null if the user was deleted.
        created_at: When the key was created.
        is_revoked: Whether the key is revoked, which is permanent.
        expires_at: When the key expires.
        label: Human-readable label.
        rules: The rules of the key, in order.
        bounds: Additional lists of rules, inherited from the key that created this key. Empty if
            the caller's own key has rules.
        made_by: The key that created this key. Null if there was none or the caller may not see
            it.
        is_current: Whether this is the key that made the request.
        public_link: Details of the public link. Absent for ordinary keys.
        is_device: True for the key of a device, and absent otherwise. Its ``rules`` summarize the
            folders that the caller may see.
        login: ``person`` for a signed-in device, ``app`` for an app password, and else absent.
        follow: The paths whose rules follow a file or folder. Absent if there are none.
    """

    key_id: UUID
    user_id: UUID
    username: str | None
    created_at: int
    is_revoked: bool
    expires_at: int
    label: str | None
    rules: RuleList
    bounds: tuple[RuleList, ...]
    made_by: UUID | None
    is_current: bool
    public_link: PublicLinkItem | UnsetType = UNSET
    is_device: bool | UnsetType = UNSET
    login: LoginKind | UnsetType = UNSET
    follow: tuple[str, ...] | UnsetType = UNSET


class KeysReply(ListReply, frozen=True):
    """A list of API keys, oldest first."""

    items: list[KeyItem]


class KeyRevoked(msgspec.Struct, frozen=True):
    """The result of revoking an API key.

    Attributes:
        others: Number of keys created with this key that were also revoked.
    """

    revoked: bool
    key_id: UUID
    others: int


class KeyUpdated(msgspec.Struct, frozen=True, kw_only=True):
    """An API key after an update."""

    updated: bool
    key_id: UUID
    label: str | None
    expires_at: int
    rules: RuleList


class UserName(msgspec.Struct, frozen=True):
    """The id and name of a user."""

    user_id: UUID
    username: str


class UserNames(ListReply, frozen=True):
    """A list of user ids and names, oldest first."""

    items: list[UserName]


class UserRequest(RequestBody, kw_only=True):
    """A request to create a user.

    Attributes:
        username: 1 to 64 letters, digits, spaces and ``.-_+@'``. It must not look like the name
            of another user.
        email: Email address, for information only.
        tags: Free-form tags for people and programs.
        rules: Rules that limit all of the user's keys; see `KeyRequest`.
        is_active: Whether the user's keys are accepted.
        follow: Paths whose rules follow the file or folder when it is renamed or moved. Other
            rules apply to whatever has their path.
    """

    username: str
    email: str | None = None
    tags: list[str] | None = None
    rules: list[dict[str, str]] | None = None
    is_active: bool = True
    follow: tuple[str, ...] = ()


class UserPatch(RequestBody, kw_only=True):
    """Changes to a user.

    Attributes:
        rules: Rules that limit all of the user's keys.
        is_active: Whether the user's keys are accepted.
        follow: Paths whose rules follow the file or folder when it is renamed or moved. Other
            rules apply to whatever has their path.
        hide: Paths to deny, also after a rename. The user keeps all other rules and shares.
    """

    username: str | UnsetType = UNSET
    email: str | UnsetType | None = UNSET
    tags: list[str] | UnsetType = UNSET
    rules: list[dict[str, str]] | UnsetType = UNSET
    is_active: bool | UnsetType = UNSET
    follow: tuple[str, ...] = ()
    hide: tuple[str, ...] = ()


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


class UserDeleted(msgspec.Struct, frozen=True):
    """The result of deleting a user and revoking their keys."""

    deleted: bool
    user_id: UUID
