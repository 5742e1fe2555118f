"""Refuses the files of a commit that are over the limit, before their chunks are read.

This only saves work. The writer thread decides (`storage.commit.file_sizes`). Blocking.
"""

from collections.abc import Collection
from dataclasses import dataclass

from aeorsync.api.state.node import Node
from aeorsync.core.private.layout import SEALED_TYPE
from aeorsync.core.versions import Content
from aeorsync.storage.content.assembly import FilePlan
from aeorsync.wire import limits
from aeorsync.wire.blobs import CommitRequest
from aeorsync.wire.file_limit import may_exceed_limit


@dataclass(frozen=True, slots=True)
class EarlySizeCheck:
    """Checks the files of one commit.

    Attributes:
        old_contents: The files that the commit deletes or replaces.
    """

    node: Node
    request: CommitRequest
    old_contents: Collection[Content]

    def check_declared_sizes(self) -> None:
        """Raise `TooLargeError` if the request states a size that is over the limit."""
        for file in self.request.files:
            if file.size is not None and file.size > limits.UNANNOUNCED_MAX_FILE:
                self._check(file.path, file.size)

    def check_assembled_size(self, plan: FilePlan, size: int) -> None:
        """Raise `TooLargeError` if the chunks of a file add up to more than the limit."""
        if may_exceed_limit(size):
            self._check(plan.path, size)

    def _check(self, path: str, size: int) -> None:
        if any(content.size == size for content in self.old_contents):
            return  # it may be a moved file, which is not new
        is_encrypted = any(
            file.path == path and file.content_type == SEALED_TYPE for file in self.request.files
        )
        self.node.member.roster.facts.file_limit().check(path, size, is_encrypted=is_encrypted)
