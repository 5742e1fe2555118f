"""The feature ``stored-once``: one laptop's folder shares its blocks with its node.

The run's directory must be on btrfs or XFS. The evidence is the disk's own map of each file.
"""

import re
from collections import defaultdict
from pathlib import Path
from typing import Final

from tests.support.disks.mounts import run
from tests.support.nodes.processes import wait_until
from tools.folders.trees import digest, original_of
from tools.product.laptop import Laptop
from tools.product.model import CLONED_BYTES, InvariantError
from tools.product.scripts import TOP

_EXTENT: Final = re.compile(r"^ *\d+: +\d+\.\. *\d+: +(\d+)\.\. *(\d+):.*shared", re.MULTILINE)


def add_folder(laptop: Laptop) -> None:
    """Run ``add``, as the owner of a server does for a folder on its disk."""
    laptop.account.require("add", laptop.folder, TOP, "--yes", "--no-service")


def require_shared_blocks(laptop: Laptop) -> None:
    """Every large content in the folder has blocks that the node's data folder has too."""
    copies = defaultdict(list)
    for file in laptop.folder.rglob("*"):
        if _is_lent(file):
            copies[digest(file.read_bytes())].append(file)
    assert copies, "the run has left no file that could share blocks"

    def find_separate() -> list[Path]:
        stored = _shared_blocks(*laptop.node.data.rglob("*.pack"))
        return [files[0] for files in copies.values() if not stored & _shared_blocks(*files)]

    try:
        wait_until(lambda: not find_separate())  # a watching client lends after its pass
    except TimeoutError:
        raise InvariantError("truth", "files are stored twice", str(find_separate())) from None


def _is_lent(file: Path) -> bool:
    """Whether a path is a large file, and no conflict copy (synced-folders.md)."""
    if file.is_symlink() or not file.is_file():
        return False
    return file.stat().st_size >= CLONED_BYTES and original_of(file.name) == file.name


def _shared_blocks(*files: Path) -> set[int]:
    extents = _EXTENT.findall(run("filefrag", "-sv", *files))
    return {block for first, last in extents for block in range(int(first), int(last) + 1)}
