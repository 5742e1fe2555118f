"""The responses of ``/auth/keys``, which manages API keys."""

from uuid import UUID

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.core.auth.api_keys import LoginKind, RuleList
from aeorsync.wire.bodies import ListReply
from aeorsync.wire.public_links import PublicLinkItem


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
