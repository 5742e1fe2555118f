"""Generates schedules in which small changes often overtake a large file (`overtaking`).

A schedule fills the origin, connects the nodes and slows a line down. In each *scene*, a large
file then begins its transfer, and the origin keeps changing while that lasts. The generator
remembers roughly which paths exist, only so that most steps have an effect.
"""

from collections.abc import Callable
from itertools import count
from random import Random
from typing import Final

from tools.simulation.small import Schedule, Step
from tools.simulation.thresholds import draw_overtaking_thresholds

_FOLDERS: Final = ("/a", "/b", "/a/in", "/b/in", "/c")
_NAMES: Final = ("x", "y", "z")
_SMALL_SIZES: Final = (0, 0, 0, 5000, 30_000)  # in bytes, without the unique part
_LARGE_SIZES: Final = (150_000, 300_000, 300_000, 500_000)
_SPEEDS: Final = (10, 20, 20, 50)  # in kB/s
_PAUSES_S: Final = (0, 0, 0.1, 0.5, 1.5, 3)
_LEVELS: Final = ("quorum", "quorum", "strong", "1")
_CONFIRMED_SHARE: Final = 0.25
_CONFIRMABLE: Final = {"upload", "move", "duplicate", "trash", "revoke", "purge"}
_RETENTION_S: Final = 30 * 86_400


def make_overtaking(seed: int) -> Schedule:
    """Return the schedule of a seed."""
    chance = Random(f"overtaking {seed}")
    nodes = chance.choice((2, 2, 3))
    is_first_sync = chance.random() < 0.35
    steps = _Maker(chance, nodes).make(is_first_sync=is_first_sync)
    return Schedule(
        seed,
        nodes,
        tuple(steps),
        size="overtaking",
        is_founded=not is_first_sync,
        retention_s=_RETENTION_S,
        thresholds=draw_overtaking_thresholds(chance),
    )


class _Maker:
    """Generates the steps of one schedule."""

    def __init__(self, chance: Random, nodes: int) -> None:
        self._chance = chance
        self._nodes = nodes
        self._numbers = count()
        self._files: dict[str, int] = {}  # the size of each file
        self._grants: list[tuple[int, str]] = []  # readers, and the paths that they were given
        self._people: set[int] = set()  # the readers who can get shares
        self._large = ""  # the path of the latest large file

    def make(self, *, is_first_sync: bool) -> list[Step]:
        """Return all steps."""
        chance = self._chance
        for _ in range(self._nodes):
            chance.random()  # without these draws, each seed would get another schedule
        is_behind_nat = chance.random() < 0.4
        ties = self._ties(is_behind_nat=is_behind_nat)
        steps: list[Step] = [("behind nat", 0)] if is_behind_nat else []
        for _ in range(chance.randint(3, 7)):
            steps += self._write()
        for _ in range(chance.randint(1, 3)):
            steps += self._new_reader()
        line = ("line", chance.choice((0, 0, 1)), chance.choice(_SPEEDS))
        if is_first_sync:
            steps += [line, *self._write_large(), *ties, ("pass", chance.choice((0.5, 2, 4)))]
        else:
            steps += self._write_large() if chance.random() < 0.6 else []
            steps += [*ties, ("pass", 6), line, *self._write_large()]
        steps += self._scene()
        if chance.random() < 0.4:
            steps += [*self._write_large(), *self._scene()]
        return steps

    def _ties(self, *, is_behind_nat: bool) -> list[Step]:
        """Connect the nodes in a star around the origin, a chain or a mesh."""
        shapes = ([(0, 1), (0, 2)], [(0, 1), (1, 2)], [(0, 1), (0, 2), (1, 2)])
        pairs = [(0, 1)] if self._nodes == 2 else self._chance.choice(shapes)
        # Without a connection back to it, the origin pushes.
        back = [(b, a) for a, b in pairs if not (is_behind_nat and a == 0)]
        return [("tie", *pair) for pair in (*pairs, *back)]

    def _scene(self) -> list[Step]:
        actions: dict[Callable[[], list[Step]], int] = {
            self._write: 14,
            self._write_large: 4,
            self._move_file: 5,
            self._move_folder: 5,
            self._replace_folder: 3,
            self._copy: 2,
            self._delete: 5,
            self._purge: 3,
            self._make_private: 2,
            self._new_reader: 8,
            self._grant: 6,
            self._deny: 8,
            self._end_access: 4,
            self._disturb: 4,
        }
        chance = self._chance
        steps: list[Step] = [("pass", chance.choice(_PAUSES_S))]
        for action in chance.choices(
            list(actions), list(actions.values()), k=chance.randint(4, 12)
        ):
            steps += map(self._confirm_sometimes, action())
            if pause := chance.choice(_PAUSES_S):
                steps.append(("pass", pause))
        return [*steps, ("pass", chance.choice((2, 5, 30)))]

    def _confirm_sometimes(self, step: Step) -> Step:
        if step[0] in _CONFIRMABLE and self._chance.random() < _CONFIRMED_SHARE:
            return ("confirmed", self._chance.choice(_LEVELS), step)
        return step

    # Paths

    def _new_path(self, folder: str | None = None) -> str:
        return f"{folder or self._chance.choice(_FOLDERS)}/{self._chance.choice(_NAMES)}"

    def _file(self) -> str:
        """Return the path of a file, often the large one."""
        if self._large in self._files and self._chance.random() < 0.3:
            return self._large
        return self._chance.choice(list(self._files) or [self._new_path()])

    def _folder(self) -> str:
        """Return the path of a directory that has a file."""
        names = self._file().split("/")
        return "/".join(names[: self._chance.randrange(2, len(names))])

    def _item(self) -> str:
        return self._file() if self._chance.random() < 0.4 else self._folder()

    def _take(self, path: str) -> dict[str, int]:
        """Forget the files at and below a path, and return their sizes by relative path."""
        inside = [file for file in self._files if f"{file}/".startswith(f"{path}/")]
        return {file.removeprefix(path): self._files.pop(file) for file in inside}

    # Files

    def _upload(self, path: str, size: int) -> Step:
        self._files[path] = size
        return ("upload", path, next(self._numbers), size)

    def _write(self, folder: str | None = None) -> list[Step]:
        is_edit = folder is None and self._chance.random() < 0.4
        path = self._file() if is_edit else self._new_path(folder)
        return [self._upload(path, self._chance.choice(_SMALL_SIZES))]

    def _write_large(self) -> list[Step]:
        """Create or replace a large file. With the same size, only its end changes."""
        self._large = self._file() if self._chance.random() < 0.7 else self._new_path()
        size = self._chance.choice(_LARGE_SIZES) + self._chance.randrange(3)
        return [self._upload(self._large, size)]

    def _move(self, path: str, to: str) -> Step:
        self._files |= {to + rest: size for rest, size in self._take(path).items()}
        if f"{self._large}/".startswith(f"{path}/"):
            self._large = to + self._large.removeprefix(path)
        return ("move", path, to)

    def _move_file(self) -> list[Step]:
        return [self._move(self._file(), self._new_path())]

    def _free_folder(self, outside: str) -> str:
        """Return a path for a directory that is neither in use nor inside another one."""
        free = [
            folder
            for folder in _FOLDERS
            if not any(path.startswith(f"{folder}/") for path in self._files)
            and not folder.startswith(f"{outside}/")
        ]
        return self._chance.choice([*free, f"/old{next(self._numbers)}"])

    def _move_folder(self) -> list[Step]:
        folder = self._folder()
        return [self._move(folder, self._free_folder(folder))]

    def _replace_folder(self) -> list[Step]:
        """Archive or delete a directory, and give its name to a new one."""
        folder = self._folder()
        if self._chance.random() < 0.5:
            removal = self._move(folder, self._free_folder(folder))
        else:
            self._take(folder)
            removal = ("trash", folder)
        return [removal, ("mkdir", folder), *self._write(folder)]

    def _copy(self) -> list[Step]:
        path, to = self._file(), self._new_path()
        self._files[to] = self._files.get(path, 0)
        return [("duplicate", path, to)]

    def _delete(self) -> list[Step]:
        path = self._file() if self._chance.random() < 0.7 else self._folder()
        self._take(path)
        return [("trash", path)]

    def _purge(self) -> list[Step]:
        path, is_history_only = self._item(), self._chance.random() < 0.3
        if not is_history_only:
            self._take(path)
        return [("purge", path, is_history_only)]

    def _make_private(self) -> list[Step]:
        folder = self._folder()
        size = sum(self._take(folder).values()) + 7  # encrypted files share no chunks
        conversion = ("make private", folder, next(self._numbers), size)
        return [conversion, *(self._new_reader(folder) if self._chance.random() < 0.5 else [])]

    # Access

    def _new_reader(self, path: str | None = None) -> list[Step]:
        who, path = next(self._numbers), path or self._item()
        self._grants.append((who, path))
        kind = self._chance.choice(("new key", "new key", "new user", "new person"))
        if kind != "new person":
            return [(kind, who, path, self._chance.random() < 0.7)]
        self._people.add(who)
        return [(kind, who), ("share", who, path)]

    def _grant(self) -> list[Step]:
        (who, _), path = self._chance.choice(self._grants), self._item()
        self._grants.append((who, path))
        if who in self._people:
            return [("share", who, path)]
        name = self._chance.choice(("allow", "allow only"))
        return [(name, who, path, self._chance.random() < 0.7)]

    def _deny(self) -> list[Step]:
        """Hide something from a reader, and mostly write there. The reader may gain access too."""
        who, granted = self._chance.choice(self._grants)
        inside = [file for file in self._files if f"{file}/".startswith(f"{granted}/")]
        file = self._chance.choice(inside or [self._file()])
        path = file if self._chance.random() < 0.5 else file.rpartition("/")[0]
        steps: list[Step] = [("deny", who, path)]
        if self._chance.random() < 0.4:
            grant = ("allow", who, self._large or self._item(), True)
            steps.insert(self._chance.randrange(2), grant)
        if self._chance.random() < 0.8:
            steps.append(self._upload(file, self._chance.choice(_SMALL_SIZES)))
        return steps

    def _end_access(self) -> list[Step]:
        """End some access, mostly before a write that it would have shown, or end the denials."""
        who, path = self._chance.choice(self._grants)
        endings: list[Step] = [("revoke", who), ("set active", who, False), ("undeny", who)]
        endings += [("unshare", who, path)] * 2 if who in self._people else [("revoke", who)]
        steps = [self._chance.choice(endings)]
        if self._chance.random() < 0.7:
            steps.append(self._upload(path if path in self._files else self._new_path(path), 0))
        if steps[0][0] == "set active" and self._chance.random() < 0.5:
            steps += [*self._delete(), ("set active", who, True)]
        return steps

    # Faults

    def _disturb(self) -> list[Step]:
        chance = self._chance
        at, pause = chance.randrange(self._nodes), ("pass", chance.choice((0.1, 1, 4)))
        fuse = ("fuse", at, chance.randrange(6), chance.random() < 0.5)
        write = self._write()
        disturbances: tuple[list[Step], ...] = (
            [*write, ("crash", at), pause, ("start", at)],
            [("crash", at or 1), *write, ("start", at or 1)],
            [fuse, *write, pause, ("start", at)],
            [("stand still", at or 1), *write, pause, ("go on",)],
            [("weather", chance.choice((0.01, 0.1)), *[chance.choice((0, 0.03))] * 3), *write],
        )
        return chance.choice(disturbances)
