"""Extended attributes, such as Finder tags, and access control lists."""

import errno
import os
from contextlib import suppress
from typing import Final

from aeorsync.system.interface.files import LocalMetadata, StrPath, posix_error
from aeorsync.system.macos.native import access_lists, attributes
from aeorsync.system.posix.files import apply_owner

_NOT_INHERITED: Final = (
    "com.apple.cs.",
    "com.apple.decmpfs",
    "com.apple.provenance",
    "com.apple.system.",
)
"""Prefixes of attributes that hold the old content, vouch for it, or belong to the system."""


def get_attribute(target: StrPath | int, name: str) -> bytes | None:
    try:
        return _require_calls().read(target, name)
    except OSError:
        return None


def set_attribute(target: StrPath | int, name: str, value: bytes) -> None:
    _require_calls().write(target, name, value)


def remove_attribute(target: StrPath | int, name: str) -> None:
    _require_calls().remove(target, name)


def list_attributes(target: StrPath | int) -> list[str]:
    try:
        return _require_calls().list_names(target)
    except OSError:
        return []


def read_metadata(descriptor: int) -> LocalMetadata:
    found, acl = os.fstat(descriptor), b""
    if calls := access_lists.FEATURE.load():
        with suppress(OSError):
            acl = calls.read(descriptor)
    inherited = tuple(
        (name, value)
        for name in list_attributes(descriptor)
        if not name.startswith(_NOT_INHERITED)
        and (value := get_attribute(descriptor, name)) is not None
    )
    return LocalMetadata(found.st_mode & 0o777, found.st_uid, found.st_gid, acl, inherited)


def apply_metadata(descriptor: int, metadata: LocalMetadata) -> None:
    # These come first: they need write permission, which the owner and the list may take away.
    for name, value in metadata.attributes:
        with suppress(OSError):
            set_attribute(descriptor, name, value)
    apply_owner(descriptor, metadata)
    if metadata.acl and (calls := access_lists.FEATURE.load()):
        with suppress(OSError):
            # A protected temporary file could be neither installed nor cleaned up.
            calls.write(descriptor, access_lists.without_delete_protection(metadata.acl))


def _require_calls() -> attributes.AttributeCalls:
    calls = attributes.FEATURE.load()
    if calls is None:
        raise posix_error(errno.EOPNOTSUPP)
    return calls
