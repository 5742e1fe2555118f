"""Refuses a commit with too many changes or too large a file, before costly work is done.

The check of file sizes only saves reading the files. The writer thread decides
(`storage.commit.file_sizes`). Blocking.
"""

from collections.abc import Collection
from dataclasses import dataclass

import msgspec

from aeorsync.core.private.layout import SEALED_TYPE
from aeorsync.core.versions import MAX_SIZE, Content
from aeorsync.errors import DECODE_ERRORS, TooLargeError
from aeorsync.node.storage.content.assembly import FilePlan
from aeorsync.wire import limits
from aeorsync.wire.blobs import CommitRequest
from aeorsync.wire.file_limit import check_file_size

_ARRAY_HEADER_SIZES = {b"\xdc": 3, b"\xdd": 5}
"""The first byte of a msgpack array, and the offset at which its length field ends."""


class _RawHeaderLists(msgspec.Struct, frozen=True):
    """The unparsed lists of a header."""

    deletes: msgspec.Raw = msgspec.Raw()
    folders: msgspec.Raw = msgspec.Raw()
    files: msgspec.Raw = msgspec.Raw()
    links: msgspec.Raw = msgspec.Raw()
    origins: msgspec.Raw = msgspec.Raw()


def count_header_changes(header: bytes) -> int:
    """Count a header's changes or origins without parsing them; fewer than 16 count as 0."""
    try:
        lists = msgspec.structs.astuple(msgspec.msgpack.decode(header, type=_RawHeaderLists))
    except DECODE_ERRORS:
        return 0
    heads = (bytes(memoryview(one)[:5]) for one in lists)
    *changes, declared = (
        int.from_bytes(head[1 : _ARRAY_HEADER_SIZES.get(head[:1], 0)]) for head in heads
    )
    return max(sum(changes), declared)


def check_change_count(count: int) -> None:
    """Raise `TooLargeError` if a commit has too many changes."""
    if count > limits.MAX_COMMIT:
        raise TooLargeError(f"a commit may contain at most {limits.MAX_COMMIT} changes")


@dataclass(frozen=True, slots=True)
class EarlySizeCheck:
    """Checks the files of one commit.

    Attributes:
        old_contents: The files that the commit deletes or replaces.
    """

    request: CommitRequest
    old_contents: Collection[Content]

    def check_declared_sizes(self) -> None:
        """Raise `TooLargeError` if the request states a size that is over the limit."""
        for file in self.request.files:
            # A number that no version can have is invalid, which the assembly reports.
            if file.size is not None and limits.MAX_FILE < file.size < MAX_SIZE:
                self._check(file.path, file.size)

    def check_assembled_size(self, plan: FilePlan, size: int) -> None:
        """Raise `TooLargeError` if the chunks of a file add up to more than the limit."""
        if size > limits.MAX_FILE:
            self._check(plan.path, size)

    def _check(self, path: str, size: int) -> None:
        if any(content.size == size for content in self.old_contents):
            return  # it may be a moved file, which is not new
        is_encrypted = any(
            file.path == path and file.content_type == SEALED_TYPE for file in self.request.files
        )
        check_file_size(path, size, is_encrypted=is_encrypted)
