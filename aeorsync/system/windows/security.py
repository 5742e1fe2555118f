"""Identifies the current user, and builds security descriptors that admit only that user."""

import ctypes
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from ctypes import wintypes
from functools import cache
from typing import Final

from aeorsync.system.windows import native

assert sys.platform == "win32"  # noqa: S101 - for the type checker

ADMINISTRATORS: Final = "S-1-5-32-544"
OWNER_RIGHTS: Final = "S-1-3-4"
"""Stands for whoever owns the object."""

_CURRENT_PROCESS: Final = -1
_TOKEN_READ_RIGHTS: Final = 0xE  # query, duplicate, impersonate
_TOKEN_USER: Final = 1
_TOKEN_GROUPS: Final = 2
_SDDL_REVISION: Final = 1

_POINTER: Final = wintypes.LPVOID
_open_process_token: Final = native.declare(
    "advapi32", "OpenProcessToken", wintypes.BOOL, wintypes.HANDLE, wintypes.DWORD, _POINTER
)
_get_token_information: Final = native.declare(
    "advapi32",
    "GetTokenInformation",
    wintypes.BOOL,
    *(wintypes.HANDLE, ctypes.c_int, _POINTER, wintypes.DWORD, _POINTER),
)
_sid_to_string: Final = native.declare(
    "advapi32", "ConvertSidToStringSidW", wintypes.BOOL, _POINTER, _POINTER
)
_string_to_descriptor: Final = native.declare(
    "advapi32",
    "ConvertStringSecurityDescriptorToSecurityDescriptorW",
    wintypes.BOOL,
    *(wintypes.LPCWSTR, wintypes.DWORD, _POINTER, _POINTER),
)


class SecurityAttributes(ctypes.Structure):
    """``SECURITY_ATTRIBUTES``."""

    _fields_ = (
        ("length", wintypes.DWORD),
        ("descriptor", _POINTER),
        ("inherit_handle", wintypes.BOOL),
    )


@cache
def current_user_sid() -> str:
    """Return the security identifier of the user of this process, like ``S-1-5-21-...``."""
    user = _read_token(_TOKEN_USER)
    return format_sid(_POINTER.from_buffer(user))


@cache
def is_administrator() -> bool:
    """Whether the user belongs to the administrators, even if this process is not elevated."""
    groups = _read_token(_TOKEN_GROUPS)
    # A count, and then for each group the address of its SID and its flags.
    count, word = wintypes.DWORD.from_buffer(groups).value, ctypes.sizeof(_POINTER)
    sids = (_POINTER.from_buffer(groups, word * (1 + 2 * at)) for at in range(count))
    return any(format_sid(sid) == ADMINISTRATORS for sid in sids)


@contextmanager
def open_own_token() -> Iterator[wintypes.HANDLE]:
    """Open the access token of this process for reading."""
    token = wintypes.HANDLE()
    native.check(_open_process_token(_CURRENT_PROCESS, _TOKEN_READ_RIGHTS, ctypes.byref(token)))
    try:
        yield token
    finally:
        native.close_handle(token)


def _read_token(kind: int) -> ctypes.Array[ctypes.c_char]:
    with open_own_token() as token:
        size = wintypes.DWORD()
        _get_token_information(token, kind, None, 0, ctypes.byref(size))  # fails, with the size
        buffer = ctypes.create_string_buffer(size.value)
        native.check(_get_token_information(token, kind, buffer, size, ctypes.byref(size)))
    return buffer


def format_sid(sid: ctypes.c_void_p | bytes) -> str:
    """Return the text form of a binary security identifier."""
    text = wintypes.LPWSTR()
    native.check(_sid_to_string(sid, ctypes.byref(text)))
    try:
        return text.value or ""
    finally:
        native.local_free(text)


def build_descriptor(sddl: str) -> bytes:
    """Return the self-relative security descriptor for a text in the SDDL language."""
    descriptor, size = _POINTER(), wintypes.ULONG()
    native.check(
        _string_to_descriptor(sddl, _SDDL_REVISION, ctypes.byref(descriptor), ctypes.byref(size))
    )
    try:
        return ctypes.string_at(descriptor, size.value)
    finally:
        native.local_free(descriptor)


@cache
def owner_only_descriptor(owner: str = OWNER_RIGHTS, *, is_directory: bool = False) -> bytes:
    """Return a security descriptor that admits only the current user and the object's owner.

    They differ on a file server outside a domain, which knows the user by another account.

    It inherits nothing from a parent. The entries of a directory inherit it. It suits files,
    mutexes, events and pipes. The cache keeps it alive for callers that store its address.
    """
    # "FA" includes the specific rights of mutexes and events, which use the same low bits.
    inheritance = "OICI" if is_directory else ""
    sids = dict.fromkeys((current_user_sid(), owner))
    return build_descriptor("D:P" + "".join(f"(A;{inheritance};FA;;;{sid})" for sid in sids))


def owner_only_attributes() -> SecurityAttributes:
    """Return `owner_only_descriptor` as ``CreateMutexW`` and similar functions take it."""
    address = ctypes.cast(ctypes.c_char_p(owner_only_descriptor()), _POINTER)
    return SecurityAttributes(ctypes.sizeof(SecurityAttributes), address, 0)
