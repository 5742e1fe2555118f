"""Decides what other users of the computer may do in a mount. The kernel enforces the modes.

    option             the group's bits       the others' bits       the top directory
    ------             ----------------       ----------------       -----------------
    none               as stored              as stored              admits only the owner
    --allow-other      as stored, no writing  as stored, no writing  admits everyone
    --write-group      those of the owner     as stored, no writing  admits the group

Every file belongs to the user who mounts, whoever has created it.
"""

import stat
from typing import Final

import msgspec

from aeorsync.system.interface.fuse import Attributes

_READ_AND_SEARCH: Final = 0o055
_BITS_PER_CLASS: Final = 3


class Access(msgspec.Struct, frozen=True):
    """Who may use a mount besides its owner.

    Attributes:
        allows_others: Whether all users may read what the modes allow.
        write_group: The id of the group whose members may read and change everything.
    """

    allows_others: bool = False
    write_group: int | None = None

    @property
    def is_owner_only(self) -> bool:
        """Whether no other user may use the mount."""
        return not self.allows_others and self.write_group is None

    def show(self, attributes: Attributes, *, is_top: bool) -> Attributes:
        """Return the attributes that programs see in place of the stored ones."""
        if self.is_owner_only or stat.S_ISLNK(attributes.mode):
            return attributes
        mode = attributes.mode & ~(stat.S_IWGRP | stat.S_IWOTH)
        if is_top and self.allows_others:  # the backing folder itself stays private
            mode |= _READ_AND_SEARCH
        if self.write_group is not None:
            mode = mode & ~stat.S_IRWXG | (mode & stat.S_IRWXU) >> _BITS_PER_CLASS
        return msgspec.structs.replace(attributes, mode=mode, group=self.write_group)

    def mode_to_store(self, mode: int) -> int:
        """Return the bits to store for those that a program sets.

        An editor copies the bits that `show` gave the group. Stored, they would open a private
        file to a group on every other computer. So the group keeps only what others have too.
        """
        if self.write_group is None:
            return mode
        missing_for_others = ~mode & stat.S_IRWXO
        return mode & ~(missing_for_others << _BITS_PER_CLASS)


OWNER_ONLY: Final = Access()
