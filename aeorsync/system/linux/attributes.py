"""Extended attributes and access control lists. Python offers these calls only on Linux."""

import errno
import os
from contextlib import suppress
from typing import Final

from aeorsync.system.interface.files import LocalMetadata, StrPath, posix_error
from aeorsync.system.posix.files import apply_owner

_ACL_ATTRIBUTE: Final = "system.posix_acl_access"
_USER_ATTRIBUTES: Final = "user."
"""Other namespaces vouch for the old content, as ``security.capability`` does."""


def get_attribute(target: StrPath | int, name: str) -> bytes | None:
    try:
        return os.getxattr(target, name)
    except OSError, AttributeError:
        return None


def set_attribute(target: StrPath | int, name: str, value: bytes) -> None:
    _require_attributes()
    os.setxattr(target, name, value)


def remove_attribute(target: StrPath | int, name: str) -> None:
    _require_attributes()
    os.removexattr(target, name)


def list_attributes(target: StrPath | int) -> list[str]:
    try:
        return os.listxattr(target)
    except OSError, AttributeError:
        return []


def read_metadata(descriptor: int) -> LocalMetadata:
    found = os.fstat(descriptor)
    acl = get_attribute(descriptor, _ACL_ATTRIBUTE) or b""
    attributes = tuple(
        (name, value)
        for name in list_attributes(descriptor)
        if name.startswith(_USER_ATTRIBUTES)
        and (value := get_attribute(descriptor, name)) is not None
    )
    return LocalMetadata(found.st_mode & 0o777, found.st_uid, found.st_gid, acl, attributes)


def apply_metadata(descriptor: int, metadata: LocalMetadata) -> None:
    # These come first: they need write permission, which the owner and the list may take away.
    for name, value in metadata.attributes:
        with suppress(OSError):
            set_attribute(descriptor, name, value)
    apply_owner(descriptor, metadata)
    if metadata.acl:
        with suppress(OSError):
            set_attribute(descriptor, _ACL_ATTRIBUTE, metadata.acl)


def _require_attributes() -> None:
    if not hasattr(os, "setxattr"):
        raise posix_error(errno.EOPNOTSUPP)
