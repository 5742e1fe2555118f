"""A node that shares blocks with ordinary files reports its size and freed space truthfully."""

import re
from itertools import accumulate, pairwise
from pathlib import Path
from typing import cast

import pytest

from aeorsync.core.chunks.chunking import PLAIN
from aeorsync.node.storage.store.embedded import EmbeddedStore
from tests.support.commands.processes import aeorsync
from tests.support.disks import mounts
from tests.support.nodes.processes import NodeProcess
from tests.support.seeded import seeded_bytes
from tests.support.storage.backups import opened
from tests.support.storage.cloned_chunks import clone_file
from tests.support.storage.repositories import put

MB = 1_000_000


@pytest.mark.parametrize("kind", ["btrfs", "xfs"])
def test_only_data_that_no_ordinary_file_shares_counts_as_freed(kind: str, tmp_path: Path) -> None:
    sizes = {"kept": 30 * MB, "gone": 10 * MB, "later": 20 * MB}
    with mounts.disk(kind, tmp_path) as disk, NodeProcess(disk.path / "node") as node:
        node.put("/uploaded", seeded_bytes(3 * MB))
        assert node.get("/system/stats")["sizes"]["cloned_bytes"] == 0
        node.stop()
        with opened(node.data) as repository:
            for name, size in sizes.items():
                content = seeded_bytes(size)
                bounds = pairwise(accumulate(PLAIN.lengths(content), initial=0))
                chunks = [content[start:end] for start, end in bounds]
                clone_file(cast("EmbeddedStore", repository.store), disk.path / name, chunks)
                put(repository, f"/{name}", content)
        node.start()
        reported = node.get("/system/stats")["sizes"]
        assert (reported["cloned_bytes"], reported["chunk_bytes"] // MB) == (60 * MB, 63)

        (disk.path / "gone").unlink()
        node.delete("/kept")
        node.delete("/gone")
        assert node.post("/system/gc?deleted=true&dry_run=true")["has_clones"]
        done = node.post("/system/gc?deleted=true")
        assert done["reclaimed_bytes"] >= 40 * MB
        assert 7 * MB < done["freed_bytes"] < 11 * MB

        node.delete("/later")
        node.stop()
        printed = aeorsync("gc", "-D", node.data, "--deleted").stdout
        assert "still shares frees no space" in printed
        assert not re.search(r"\d\d\.\d MB freed", printed)
