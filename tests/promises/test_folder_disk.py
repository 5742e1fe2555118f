"""A sync client recovers automatically after its own disk was full or read-only."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.disks.failing_disk import SmallDisk
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until
from tests.support.seeded import seeded_bytes
from tools.folders.clients import FolderProcess

SIZE = 40_000


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("server") / "a") as made:
        yield made


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SmallDisk]:
    made = SmallDisk(tmp_path / "disk")
    if not made.is_mounted:  # a limit on file sizes would also stop the log that the tests read
        pytest.skip("needs permission to mount")
    yield made
    made.close()


class Folder:
    """A synced folder and its path on the server."""

    def __init__(self, node: NodeProcess, work: Path, name: str) -> None:
        self.node = node
        self.top = f"/files/{name}"
        self.process = FolderProcess(work, name, f"{node.url}/{name}", node.key or "")

    def put(self, count: int, size: int = SIZE) -> dict[str, bytes]:
        """Write new files on the server."""
        made = {f"f{size}-{number}": seeded_bytes(size) for number in range(count)}
        with self.node.client() as client:
            for name, body in made.items():
                client.put(f"{self.top}/{name}", content=body).raise_for_status()
        return made

    def names_there(self) -> set[str]:
        with self.node.client() as client:
            return {item["name"] for item in client.get(self.top).json()["items"]}

    def here(self) -> dict[str, bytes]:
        found = {}
        for path in self.process.root.iterdir():
            # A file with a temporary name may have been renamed by now.
            with suppress(FileNotFoundError):
                if path.is_file():
                    found[path.name] = path.read_bytes()
        return found

    def problems(self) -> list[str]:
        lines = self.process.log_file.read_text().splitlines()
        return [line for line in lines if "disk error at" in line or "state database" in line]


def goes_on(folder: Folder, fill: Callable[[], None], empty: Callable[[], None]) -> None:
    with folder.process:
        old = folder.put(5, 1000)
        folder.process.start()
        await_idle(folder.process)
        assert folder.here() == old
        fill()
        new = folder.put(6)
        wait_until(folder.problems, 60)
        # No file is partial, and no existing file is gone on either side.
        here = folder.here()
        assert old.items() <= here.items() <= (old | new).items()
        assert folder.names_there() == {*old, *new}
        empty()
        wait_until(lambda: folder.here() == old | new, 90)
        assert folder.names_there() == {*old, *new}
        assert folder.process.is_running


def test_sync_recovers_automatically_from_a_full_folder_disk(
    node: NodeProcess, disk: SmallDisk, tmp_path: Path
) -> None:
    folder = Folder(node, disk.folder, "full")
    folder.process.state = tmp_path / "state"
    folder.process.environment["XDG_STATE_HOME"] = str(tmp_path / "state")
    process = folder.process
    goes_on(folder, lambda: disk.fill(process), lambda: disk.empty(process))


def test_sync_recovers_automatically_from_a_full_state_disk(
    node: NodeProcess, disk: SmallDisk, tmp_path: Path
) -> None:
    folder = Folder(node, tmp_path, "state")
    folder.process.state = disk.folder
    folder.process.environment["XDG_STATE_HOME"] = str(disk.folder)
    process = folder.process
    goes_on(folder, lambda: disk.fill(process), lambda: disk.empty(process))


def test_large_file_that_does_not_fit_leaves_space_for_smaller_ones(
    node: NodeProcess, disk: SmallDisk, tmp_path: Path
) -> None:
    folder = Folder(node, disk.folder, "film")
    folder.process.environment["XDG_STATE_HOME"] = str(tmp_path / "state")
    folder.put(1, 12_000_000)
    assert folder.process.once().returncode == 31
    note = folder.put(1, 3_000_000)
    assert folder.process.once().returncode == 31
    assert folder.here() == note
