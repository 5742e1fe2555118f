"""Contract checks of the ``clones`` part."""

import os
from pathlib import Path
from typing import Final

from aeorsync.system import clones, files
from aeorsync.system.checking import NotSupportedError, require
from aeorsync.system.interface.files import FileDescriptor

_SIZE: Final = 1 << 16


def check_clone_is_independent(folder: Path) -> None:
    """A clone shares blocks, but no later write to its source."""
    if not clones.can_clone(folder):
        raise NotSupportedError("a node here keeps its own copy of synced files")
    content = bytes(range(256)) * (_SIZE // 256)
    with (
        FileDescriptor(clones.open_unnamed(folder)) as source,
        FileDescriptor(clones.open_unnamed(folder)) as clone,
    ):
        os.write(source, content)
        clones.clone_range(source, 0, _SIZE, clone, 0)
        shared = clones.find_shared(source, 0, clone, 0, _SIZE)
        require(shared == [range(_SIZE)], "the clone is not reported as shared")
        require(clones.count_shared_bytes(clone, 0, _SIZE) == _SIZE, "its blocks are not marked")
        os.lseek(source, 0, os.SEEK_SET)
        os.write(source, b"changed")
        require(files.read_at(clone, _SIZE, 0) == content, "a write reached the clone")
