"""Detects locked encrypted folders (fscrypt, as used by ext4, F2FS and systemd-homed).

A locked folder can be listed, but its names are encrypted and the real names are not found.
Without this check, all of its files would appear to be deleted.
"""

import errno
import fcntl
import os
import struct
from typing import Final

_POLICY: Final = 0xC0096616
"""``FS_IOC_GET_ENCRYPTION_POLICY_EX``: size of the policy, policy."""
_KEY_STATUS: Final = 0xC080661A
"""``FS_IOC_GET_ENCRYPTION_KEY_STATUS``: kind and name of a key; its status is at `_STATUS_AT`."""
_SIZE: Final = 24
_POLICY_V2: Final = 2
"""The policy version that refers to its key by identifier, and also that key specifier type."""
_IDENTIFIER: Final = slice(16, 32)
_STATUS_AT: Final = 64
_ABSENT, _PRESENT = 1, 2


def is_locked(folder: int) -> bool:
    """Whether the names in an open folder are encrypted because its key is not loaded."""
    policy = bytearray(struct.pack("Q", _SIZE) + bytes(_SIZE))
    try:
        fcntl.ioctl(folder, _POLICY, policy)
    except OSError:
        return False  # it is not encrypted
    status = _read_key_status(folder, policy) if policy[8] == _POLICY_V2 else 0
    return status == _ABSENT or (status != _PRESENT and _needs_key(folder))


def _read_key_status(folder: int, policy: bytearray) -> int:
    key = bytearray(struct.pack("II", _POLICY_V2, 0) + policy[_IDENTIFIER] + bytes(104))
    try:
        fcntl.ioctl(folder, _KEY_STATUS, key)
    except OSError:
        return 0
    return int.from_bytes(key[_STATUS_AT : _STATUS_AT + 4], "little")


def _needs_key(folder: int) -> bool:
    """Whether creating an unnamed temporary file fails because the key is missing."""
    try:
        os.close(os.open(".", os.O_TMPFILE | os.O_WRONLY | os.O_CLOEXEC, dir_fd=folder))
    except OSError as error:
        return error.errno == errno.ENOKEY
    return False
