"""The ``clones`` part for systems on which aeorsync cannot clone."""

# The signatures are those of the protocol, which documents them.
# ruff: noqa: ARG001, D103

import errno
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

from aeorsync.system.interface.files import posix_error


def can_clone(folder: Path) -> bool:
    return False


def open_unnamed(folder: Path) -> NoReturn:
    raise posix_error(errno.EOPNOTSUPP)


def clone_range(source: int, start: int, size: int, target: int, at: int) -> NoReturn:
    raise posix_error(errno.EOPNOTSUPP)


def find_shared(one: int, one_at: int, other: int, other_at: int, size: int) -> NoReturn:
    raise posix_error(errno.EOPNOTSUPP)


def count_shared_bytes(descriptor: int, start: int, size: int) -> NoReturn:
    raise posix_error(errno.EOPNOTSUPP)


def lend(descriptors: Sequence[int]) -> NoReturn:
    raise posix_error(errno.EOPNOTSUPP)


def borrow(secret: bytes, count: int) -> NoReturn:
    raise posix_error(errno.EOPNOTSUPP)
