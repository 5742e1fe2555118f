"""The request and answer bodies of `/auth/keys` and `/system/users`.

Times are milliseconds since the Unix epoch unless said otherwise.
"""

from uuid import UUID

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.api.accounts.public_links import PublicLinkItem, PublicLinkRequest
from aeorsync.api.web.replies import ListReply
from aeorsync.core.auth.api_keys import KeyRule


class KeyRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A key to be made.

    Attributes:
        label: For people.
        expires_in_days: 1 to 3650, what is beyond is taken for these; 730 if not given.
        expires_in_minutes: Instead of days: one at least, ten years at most.
        rules: Objects of one glob and its flags each, in order; none means no restriction but
            those of the user and of the key it is made with.
        user_id: Whom it is to speak for; only root may name another than themselves.
        public_link: Makes it a public link, good for 30 days if nothing else is said. It has no
            text: its address is the only way in.
    """

    label: str | None = None
    expires_in_days: int | None = None
    expires_in_minutes: int | None = None
    rules: list[dict[str, str]] | None = None
    user_id: UUID | None = None
    public_link: PublicLinkRequest | None = None


class KeyPatch(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What to change of a key.

    Attributes:
        expires_in_days: Days from now; for root only.
        rules: New rules, as in a request for a key; for root only.
        user_id: Who takes over a public link, so that it goes on without the one who made it; for
            root only.
    """

    label: str | UnsetType | None = UNSET
    expires_in_days: int | UnsetType = UNSET
    rules: list[dict[str, str]] | UnsetType = UNSET
    user_id: UUID | UnsetType = UNSET


class KeyMade(msgspec.Struct, frozen=True, kw_only=True):
    """A key that was made.

    Attributes:
        key: Its whole text, which is shown only now.
        expires_at: When it ends.
        rules: In order.
        user_id: Whom it speaks for.
        warnings: About rules that may not open what was meant; absent if there are none.
    """

    key_id: UUID
    key: str
    label: str | None
    expires_at: int
    rules: tuple[KeyRule, ...]
    user_id: UUID
    created_at: int
    warnings: tuple[str, ...] | UnsetType = UNSET


class AdminKeyMade(msgspec.Struct, frozen=True, kw_only=True):
    """A key that was made by an administrator.

    Attributes:
        key_id: Names it.
        api_key: Its text, which cannot be had again.
        user_id: Whom it speaks for.
        created_at: RFC 3339.
        label: For people.
        expires_at: When it ends.
        rules: In order.
        warnings: About rules that may not open what was meant; absent if there are none.
    """

    key_id: UUID
    api_key: str
    user_id: UUID
    created_at: str
    label: str | None
    expires_at: int
    rules: tuple[KeyRule, ...]
    warnings: tuple[str, ...] | UnsetType = UNSET


class KeyItem(msgspec.Struct, frozen=True, kw_only=True):
    """A key as it is listed.

    Attributes:
        key_id: Names it.
        user_id: Whom it speaks for.
        username: Their name; null when they were deleted.
        created_at: When it was made.
        is_revoked: Whether it was withdrawn, for ever.
        expires_at: When it ends.
        label: For people.
        rules: In order.
        bounds: Lists of rules that bind it, too, as they bound the key it was made with; empty for
            who asks with a key that has rules.
        made_by: The key it was made with; null when there was none, or who asks may not see it.
        is_current: Whether it is the one that asks.
        public_link: What it shows to people without a key; absent for other keys.
    """

    key_id: UUID
    user_id: UUID
    username: str | None
    created_at: int
    is_revoked: bool
    expires_at: int
    label: str | None
    rules: tuple[KeyRule, ...]
    bounds: tuple[tuple[KeyRule, ...], ...]
    made_by: UUID | None
    is_current: bool
    public_link: PublicLinkItem | UnsetType = UNSET


class KeysReply(ListReply, frozen=True):
    """Keys, oldest first."""

    items: list[KeyItem]


class KeyRevoked(msgspec.Struct, frozen=True):
    """A key that works no more.

    Attributes:
        others: How many keys that were made with it were revoked, too.
    """

    revoked: bool
    key_id: UUID
    others: int


class KeyUpdated(msgspec.Struct, frozen=True, kw_only=True):
    """A key that was changed."""

    updated: bool
    key_id: UUID
    label: str | None
    expires_at: int
    rules: tuple[KeyRule, ...]


class UserName(msgspec.Struct, frozen=True):
    """A user by name."""

    user_id: UUID
    username: str


class UserNames(ListReply, frozen=True):
    """Users by name, oldest first."""

    items: list[UserName]


class UserRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A user to be made.

    Attributes:
        username: 1 to 64 letters, digits and ``.-_+@``.
        email: For people.
        tags: For people and programs.
        rules: What all their keys may do at most; see `KeyRequest`.
        is_active: Whether their keys work.
    """

    username: str
    email: str | None = None
    tags: list[str] | None = None
    rules: list[dict[str, str]] | None = None
    is_active: bool = True


class UserPatch(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What to change of a user.

    Attributes:
        rules: What all their keys may do at most.
        is_active: Whether their keys work.
    """

    username: str | UnsetType = UNSET
    email: str | UnsetType | None = UNSET
    tags: list[str] | UnsetType = UNSET
    rules: list[dict[str, str]] | UnsetType = UNSET
    is_active: bool | UnsetType = UNSET


class UserReply(msgspec.Struct, frozen=True, kw_only=True):
    """A user.

    Attributes:
        user_id: Names them for ever.
        username: For people.
        email: For people; nothing is sent to it.
        tags: For people and programs.
        rules: What all their keys may do at most.
        bounds: Further lists of rules that bind them: those set on several nodes at once. Setting
            ``rules`` again clears them.
        is_active: Whether their keys work.
        created_at: When they were made.
        updated_at: When they were last changed.
        is_duplicate: Whether an older user has the same name, as two nodes gave it at once.
    """

    user_id: UUID
    username: str
    email: str | None
    tags: tuple[str, ...]
    rules: tuple[KeyRule, ...]
    bounds: tuple[tuple[KeyRule, ...], ...]
    is_active: bool
    created_at: int
    updated_at: int
    is_duplicate: bool


class UsersReply(ListReply, frozen=True):
    """Users, oldest first."""

    items: list[UserReply]


class UserDeleted(msgspec.Struct, frozen=True):
    """A user who is gone, with all their keys."""

    deleted: bool
    user_id: UUID
