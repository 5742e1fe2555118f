"""The responses about shares, and about who has access to a folder."""

from collections.abc import Sequence
from typing import Literal
from uuid import UUID

import msgspec

from aeorsync.core.auth.people import Role


class ShareItem(msgspec.Struct, frozen=True, kw_only=True):
    """A file or folder that a person has.

    Attributes:
        path: Its current path.
        person: The name of the person.
        role: What the person may do.
        expires_at: When the share ends.
        is_suspended: Whether another file or folder has taken its place.
        may_end: Whether the caller may end the share.
        is_missing: Whether the file or folder was deleted.
        is_blocked: Whether it allows nothing now, such as for a disabled person.
        others: After sharing, the number of links, keys and guests that a lower role has ended.
        is_from_group: Whether a group of the single sign-on provider gives the share.
        other_access: After sharing, the person's other ways to reach these files.
        owner: In a list, the person who owns the nearest folder around the path, if any.
    """

    path: str
    person: str
    role: Role
    expires_at: int
    is_suspended: bool = False
    may_end: bool = True
    is_missing: bool = False
    is_blocked: bool = False
    others: int = 0
    is_from_group: bool = False
    other_access: Sequence[FolderAccessItem] = ()
    owner: str | None = None


class SharesReply(msgspec.Struct, frozen=True):
    """The shares that the caller may see, ordered by path and person."""

    items: list[ShareItem]


class ShareEnded(msgspec.Struct, frozen=True, kw_only=True):
    """The result of ending a share.

    Attributes:
        path: The path that was shared.
        person: The name of the person.
        others: Number of links, keys and guests that were made with the share, and ended too.
        remaining: The paths of ``other_access``.
        other_access: How the person, or their links, keys and guests, still reach these files.
        is_from_group: Whether the person's next single sign-on can bring the share back.
    """

    path: str
    person: str
    others: int
    remaining: list[str]
    other_access: list[FolderAccessItem]
    is_from_group: bool


Through = Literal["administrator", "ownership", "share", "group", "rules", "guest", "key", "link"]


class FolderAccessItem(msgspec.Struct, frozen=True, kw_only=True):
    """A person, key, device or link that can read or write in a folder.

    Attributes:
        key_id: Id of the key or device.
        username: The user that it belongs to.
        label: Its label.
        is_device: Whether it is a device.
        is_current: Whether it made this request.
        may_write: Whether it can change anything in the folder.
        expires_at: When this access ends.
        folder: The folder that it was given: this one, or one above or inside it. Null if it has
            other rules.
        may_revoke: Whether the caller may revoke this access.
        role: The role, if this is the share of a person. ``key_id`` is then that of the share.
        through: What gives the access. For ``rules``, ``key_id`` is the id of the user.
        may_read: Whether it can read anything in the folder.
    """

    key_id: UUID
    username: str | None
    label: str | None
    is_device: bool
    is_current: bool
    may_write: bool
    expires_at: int
    folder: str | None
    may_revoke: bool
    role: Role | None = None
    through: Through
    may_read: bool


class FolderAccess(msgspec.Struct, frozen=True):
    """Those with access to a folder that the caller may see.

    Attributes:
        items: Oldest first. A device appears once for each grant that gives it access.
        links: The public links.
        is_complete: Whether the caller owns the folder, and therefore sees everyone.
    """

    items: list[FolderAccessItem]
    links: list[FolderAccessItem]
    is_complete: bool
