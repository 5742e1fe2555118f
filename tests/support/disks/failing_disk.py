"""A disk that a test can fill."""

import resource
import subprocess
from pathlib import Path

from tests.support.disks.small_disk import fill_disk
from tests.support.nodes.processes import NodeProcess
from tools.folders.clients import FolderProcess


class SmallDisk:
    """A folder with little free space: a separate file system, if we may mount one."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.folder = folder
        mount = ["mount", "-t", "tmpfs", "-o", "size=8m", "aeorsync-test", str(folder)]
        done = subprocess.run(mount, capture_output=True, check=False)
        self.is_mounted = done.returncode == 0

    def fill(self, node: NodeProcess | FolderProcess) -> None:
        """Use up the free space. Without a separate file system, limit the file size."""
        if self.is_mounted:
            fill_disk(self.folder / "filler")
        else:
            limit(node, resource.RLIMIT_FSIZE, 1)

    def empty(self, node: NodeProcess | FolderProcess) -> None:
        """Free the space again."""
        if self.is_mounted:
            (self.folder / "filler").unlink()
        else:
            limit(node, resource.RLIMIT_FSIZE, None)

    def close(self) -> None:
        if self.is_mounted:
            subprocess.run(["umount", "-l", self.folder], check=False)


def limit(node: NodeProcess | FolderProcess, what: int, most: int | None) -> None:
    """Set a resource limit of a running process. None means the hard limit."""
    assert node.process is not None
    hard = resource.prlimit(node.process.pid, what)[1]
    resource.prlimit(node.process.pid, what, (hard if most is None else most, hard))
