"""The responses that describe public links."""

from typing import Literal
from uuid import UUID

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.core.auth.api_keys import RuleList

LinkStatus = Literal["open", "resting", "ended"]


class PublicLinkMade(msgspec.Struct, frozen=True, kw_only=True):
    """A newly created public link.

    Attributes:
        key_id: Id of the key that represents the link.
        url: URL of the link.
        path: The shared path.
        title: Title of the link's page.
        hand_in: Whether this is an upload link.
        label: Label of the key.
        expires_at: When the link expires.
        rules: The rules of the key, in order.
        user_id: The owner of the link.
        warnings: Warnings about who else can read uploaded files. Absent if there are none.
    """

    key_id: UUID
    url: str
    path: str
    title: str
    hand_in: bool
    label: str | None
    expires_at: int
    rules: RuleList
    user_id: UUID
    created_at: int
    warnings: tuple[str, ...] | UnsetType = UNSET


class PublicLinkItem(msgspec.Struct, frozen=True, kw_only=True):
    """A public link in a listing.

    Attributes:
        url: URL of the link. Null if the link predates the cluster's current signing key, if its
            path is hidden from the caller, or if someone else made it in the caller's folder.
        path: The shared path or upload folder. Empty if it is hidden from the caller.
        title: Title of the link's page.
        hand_in: Whether this is an upload link.
        has_password: Whether the link requires a password.
        most_downloads: Number of downloads after which the link expires. Null for no limit.
        space: Maximum total size of uploads in bytes.
        downloads: Number of downloads started, as far as the nodes have synced their counts.
        handed_in: Number of files uploaded.
        last_used_at: When the link was last used. Null if it was never used.
        state: ``resting`` means that the shared entry is missing, or its creator cannot reach it.
    """

    url: str | None
    path: str
    title: str
    hand_in: bool
    has_password: bool
    most_downloads: int | None
    space: int
    downloads: int
    handed_in: int
    last_used_at: int | None
    state: LinkStatus
