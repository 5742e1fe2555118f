"""Distinguishes a change of read permissions from a difference caused by the local umask.

For each synced file and directory the client records two sets of restricted mode bits
(`core.modes`): the bits that all clients *share*, and the bits that the *local* copy had at that
time. Only later changes to the local bits are applied to the shared bits:

    shared   local then   local now   uploaded
    ------   ----------   ---------   --------
    644      600          600         644        the umask is 077
    644      644          600         600        chmod 600
    600      600          644         644        chmod 644
    nothing is recorded   600         600        a new file

Only a chmod grants access. If a program replaces a file with a new one, as git does, the new
file's mode can restrict the shared permissions but cannot widen them.

A download restricts the local copy as much as the server's version is restricted. It widens access
only if someone has widened the shared permissions, and never beyond the umask.

A system without permission bits cannot change them. There the server's bits are only `remembered`,
so that a renamed file keeps them.
"""

import stat
from typing import Final

import msgspec

from aeorsync.core.modes import missing_read_bits


class Permissions(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The restricted mode bits of a synced file or directory.

    Attributes:
        shared: The restricted bits on the server.
        local: The restricted bits on disk. Until `confirmed_on_disk`, None means those of a new
            copy. For `remembered` permissions, the server's execute bit.
    """

    shared: int
    local: int | None = None

    @property
    def remembers_executable(self) -> bool:
        """Whether the file is executable on the server, and the disk cannot show that."""
        return self.local == stat.S_IXUSR

    def is_changed(self, mode: int) -> bool:
        """Whether the current ``mode`` of the local copy differs from the recorded permissions."""
        return self.local is not None and missing_read_bits(mode) != self.local

    def confirmed_on_disk(self, mode: int, allowed: int) -> Permissions:
        """Return the permissions to record for a local copy that has ``mode``.

        ``allowed`` are the bits that the umask permits for new files. A restriction that the disk
        did not apply is not recorded, because it would later appear to have been lifted. A
        restriction that only the user applied is not recorded either, so that it is still
        uploaded.
        """
        return Permissions(self.shared, self.expected_bits(allowed) & missing_read_bits(mode))

    def expected_bits(self, allowed: int) -> int:
        """Return the restricted bits that the local copy should have, under a umask."""
        return self.shared | (missing_read_bits(allowed) if self.local is None else self.local)


UNRESTRICTED: Final = Permissions(0, 0)


def remembered(closed: int, *, executable: bool) -> Permissions:
    """Return the permissions to record on a system without permission bits."""
    return Permissions(closed, stat.S_IXUSR if executable else 0)


def after_upload(previous: Permissions | None, mode: int) -> Permissions:
    """Return the synced permissions after a copy with ``mode`` is uploaded."""
    now = missing_read_bits(mode)
    if previous is None or previous.local is None:
        return Permissions(now, now)
    closed, opened = now & ~previous.local, previous.local & ~now
    return Permissions((previous.shared | closed) & ~opened, now)


def after_download(previous: Permissions | None, closed: int, *, is_exact: bool) -> Permissions:
    """Return the synced permissions after a version with these bits is downloaded."""
    if previous is None:
        return Permissions(closed)
    return Permissions(closed if is_exact else closed | previous.shared, previous.local)


def gained_read_bits(previous: Permissions | None, now: Permissions | None) -> int:
    """Return the read bits that the shared file has gained."""
    return 0 if previous is None or now is None else previous.shared & ~now.shared
