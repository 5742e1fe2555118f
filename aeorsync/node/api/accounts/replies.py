"""Request and response bodies of `/auth/keys` and `/system/users`.

Times are milliseconds since the Unix epoch unless stated otherwise.
"""

from uuid import UUID

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.core.auth.api_keys import RuleList
from aeorsync.node.api.accounts.public_links import PublicLinkRequest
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


class UserDeleted(msgspec.Struct, frozen=True):
    """The result of deleting a user and revoking their keys."""

    deleted: bool
    user_id: UUID
