"""Workloads for `./scripts/bench peers`: the initial files and the changes made to them.

The data is generated once. Each tool gets its own copy in a separate folder.
"""

import random
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from benchmarks import measuring
from benchmarks.folder import insert_at_head, make_big, make_small

MIB = 1 << 20
TINY = 100_000


@dataclass(frozen=True)
class Step:
    """A change to the source folder, which is then synced.

    Attributes:
        name: The row of the table.
        change: Applies the change to a folder.
        paths: The data files in order, relative to the folder.
        room: The memory required in bytes, including the page cache.
    """

    name: str
    change: Callable[[Path], None]
    paths: list[Path] = field(default_factory=list)
    room: int = 0


@dataclass(frozen=True)
class Group:
    """A sequence of steps on the same data.

    Attributes:
        name: The name of the data set.
        make: Creates the data in a new folder.
        steps: The names of the steps. The first step adds the data.
        room: The memory that any of the steps requires, as in `Step`.
    """

    name: str
    make: Callable[[Path], None]
    steps: tuple[str, ...]
    room: int


def _big(root: Path) -> None:
    root.mkdir()
    make_big(root / "big.bin", measuring.scaled(1024) * MIB)


def _small(root: Path) -> None:
    make_small(root, measuring.scaled(10_000))


def _photos(root: Path) -> None:
    """Create incompressible files of 3 MB."""
    root.mkdir()
    source = random.Random(17)
    for number in range(measuring.scaled(200)):
        (root / f"IMG_{number:04d}.jpg").write_bytes(source.randbytes(3_000_000))


def _tiny(root: Path) -> None:
    """Files of 1 KiB that nothing can compress, a hundred a folder."""
    source = random.Random(13)
    for number in range(measuring.scaled(TINY)):
        folder = root / f"d{number // 100:05d}"
        if number % 100 == 0:
            folder.mkdir(parents=True)
        (folder / f"f{number:06d}.dat").write_bytes(source.randbytes(1024))


GROUPS = {
    "big": Group("big", _big, ("big", "insert"), 1536 * MIB),
    "small": Group("small", _small, ("small", "noop", "one"), 256 * MIB),
    "photos": Group("photos", _photos, ("photos",), 1280 * MIB),
    "tiny": Group("tiny", _tiny, ("tiny",), 1024 * MIB),
}


def steps(group: Group, data: Path) -> list[Step]:
    """The steps of a group, whose data lie in a folder."""
    paths = sorted(path.relative_to(data) for path in data.rglob("*") if path.is_file())

    def arrive(root: Path) -> None:
        subprocess.run(["cp", "-r", f"{data}/.", root], check=True)

    def insert(root: Path) -> None:
        insert_at_head(root / "big.bin")

    def change_one(root: Path) -> None:
        (root / some_file(paths)).write_bytes(b"changed once more")

    what = {"insert": insert, "noop": lambda _root: None, "one": change_one}
    return [Step(name, what.get(name, arrive), paths, group.room) for name in group.steps]


def some_file(paths: list[Path]) -> Path:
    """The file that is changed."""
    return paths[len(paths) // 8]
