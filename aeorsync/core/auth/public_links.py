"""Public links: limited keys that give people without an API key access to a web page.

    https://files.example/s/q7Rk2mVx9TzWc4HnYb8LpA
                            |
                            secret: 128 bits, in letters and digits

A public link is a key record (`core.auth.api_keys`) with one more field. It therefore replicates,
expires, is revoked and is limited like any key. The secret is not a bearer credential: the key's
digest comes from random bytes that nobody has, so the page is the only way in.

*A link follows the file or directory, not the name.* The record holds the path and the identity of
the shared item (`storage.access.bound_rules`). The link is suspended while the path is missing or
holds a different item.
"""

import re
from typing import Annotated, Final
from uuid import UUID

import msgspec
from blake3 import blake3
from msgspec import UNSET, UnsetType

from aeorsync.core import paths
from aeorsync.core.auth.access import subtree_rules
from aeorsync.core.paths import TreePath

SECRET_PATTERN: Final = re.compile(r"[0-9A-Za-z]{22}\Z")
DEFAULT_DAYS: Final = 30
DEFAULT_UPLOAD_BYTES: Final = 10 * 10**9
"""The default maximum number of bytes that can be uploaded through one link."""
_MIN_ENTRY_LIMIT: Final = 10_000
_BYTES_PER_ENTRY: Final = 10**6
NO_ITEM: Final = -1
"""A creation time that no item has, so a link with this value shares nothing."""
UNTITLED: Final = "Shared files"
MAX_TITLE: Final = 128  # characters
_SIZE: Final = 16  # bytes
_LETTERS: Final = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
_LENGTH: Final = 22
_TEXT_CONTEXT: Final = "aeorsync 2026 public link secret v1"
_DIGEST_CONTEXT: Final = "aeorsync 2026 public link digest v1"
_VIEW_FLAGS: Final = "-r--l---"
_UPLOAD_FLAGS: Final = "c-------"


class PublicLink(msgspec.Struct, frozen=True, kw_only=True):
    """The fields that make a key a public link."""

    # Digest of the secret in its address, in hex.
    secret_hash: Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}\Z")]
    path: str  # the shared path, or the folder that receives uploads
    # Creation time of the item at the path, in ms since the Unix epoch, or `NO_ITEM`. The value is
    # 0 for a folder without its own entry, such as the root.
    thing_created: int
    # See `BoundItem.merged`. Absent in old links, which accept any merged folder.
    merged: tuple[int, ...] | UnsetType = UNSET
    # Hash of what the item held when it was deleted, once another item has taken its path.
    deleted_digest: str | UnsetType = UNSET
    title: str
    # Whether the page names who made the link. Absent in the links of older nodes, whose makers
    # were not told so.
    shows_sender: bool | UnsetType = UNSET
    hand_in: bool = False  # whether this is an upload link, which shows no files
    # Hash of the password (`runtime.passwords`); None if there is none.
    password_hash: str | None = None
    downloads: int | None = None  # download limit; None for unlimited
    space: int = DEFAULT_UPLOAD_BYTES  # maximum number of bytes that may be uploaded

    def is_used_up(self, downloads: int) -> bool:
        """Whether this number of downloads has ended the link."""
        return self.downloads is not None and downloads >= self.downloads

    @property
    def max_entries(self) -> int:
        """Maximum number of uploaded files and folders. Even empty ones burden every node."""
        return max(_MIN_ENTRY_LIMIT, self.space // _BYTES_PER_ENTRY)

    @property
    def rules(self) -> tuple[tuple[str, str], ...]:
        """The rules of the key: globs and flags."""
        names = paths.to_names(TreePath(self.path))
        rules = subtree_rules(names, _UPLOAD_FLAGS if self.hand_in else _VIEW_FLAGS)
        # An upload link may create entries in the folder, but not the folder itself.
        return tuple(rules[-1:] if self.hand_in else rules)


def derive_link_secret(key_id: UUID, seal: bytes) -> str:
    """Derive the secret of a link. Only nodes of its cluster can compute it.

    The secret is therefore never stored, but can still be shown again to the link's creator.

    ``seal`` is `Node.seal_secret`.
    """
    hasher = blake3(seal + key_id.bytes, derive_key_context=_TEXT_CONTEXT)
    number = int.from_bytes(hasher.digest(_SIZE))
    text = ""
    while len(text) < _LENGTH:
        number, digit = divmod(number, len(_LETTERS))
        text += _LETTERS[digit]
    return text


def digest(secret: str) -> str:
    """Return the digest that the record stores instead of the secret."""
    return blake3(secret.encode(), derive_key_context=_DIGEST_CONTEXT).hexdigest()


def default_title(path: TreePath) -> str:
    """Return the default title of a link: the printable characters of the name."""
    seen = "".join(letter for letter in paths.name(path) if letter.isprintable())
    return seen[:MAX_TITLE].strip() or UNTITLED
