"""Generates schedules from a seed, for clusters with a folder that has limited copies."""

from collections.abc import Callable
from random import Random
from typing import Any, Final

from tools.simulation.making import HOUR_MS, Maker
from tools.simulation.placed import ZONES
from tools.simulation.small import Schedule, Step

PATHS: Final = ("/a", "/d/0", "/d/1", "/d/2", "/d/s/0", "/e/1")
"""Of these, the nodes keep the files in ``/d`` only as its policy says."""
_WEIGHTS: Final = {
    "put": 16,
    "edit": 5,
    "look": 3,
    "delete": 5,
    "rename": 6,
    "copy": 6,
    "undelete": 3,
    "commit": 3,
    "pull": 25,
    "push": 3,
    "keep": 12,
    "collect": 30,
    "say copies": 7,
    "wait": 4,
    "dying": 4,
    "crash": 2,
}
_PARTS: Final[dict[str, dict[str, int]]] = {
    "breaks": {"settle": 12, "burn": 6, "rot": 10},
    "copies": {"save": 10, "settle": 8, "put back": 10},
    "past": {"snapshot": 10, "forget snapshot": 4, "fork": 4, "fork put": 6, "end fork": 6},
    "cuts": {"cut": 12, "mend": 4, "miss": 14},
    "days": {"sleep": 8},
    "members": {"join": 6, "remove": 2},
    "clocks": {"clock": 8, "freeze": 3},
    "no more": {"say no more": 6},
    "leaves": {"leave": 12, "depart": 16, "stay": 2},
}
_MEANWHILE: Final = {
    "collect": 14,
    "keep": 8,
    "pull": 12,
    "put": 5,
    "rename": 3,
    "copy": 3,
    "delete": 2,
    "say copies": 8,
    "miss": 8,
    "wait": 6,
    "crash": 2,
    "leave": 3,
    "take over": 8,
}
"""What happens in the middle of a collection."""
_SCENES: Final = (
    ("put N P", "pull M N", "keep M", "collect N", "say copies M", "pull N M", "collect M"),
    ("put N P", "settle", "collect N", "settle", "burn M"),
    ("put N P", "settle", "collect N", "settle", "put back M"),
    ("put N P", "sleep", "collect M", "copy M P", "put N P", "collect N"),
    ("put N P", "sleep", "collect M", "snapshot M", "put N P", "collect N"),
    ("put N P", "sleep", "collect M", "rename M P", "put N P", "collect N"),
    ("put N P", "settle", "collect N", "leave M", "pull N M", "keep N", "depart M"),
)
_MOMENTS: Final = 22
"""So many there are in a collection: in its questions, while it marks, and while it sweeps."""
_HOURS: Final = (1000, 15 * 60_000, 25 * 60_000, 2 * HOUR_MS)


def make_placed(seed: int) -> Schedule:
    """The schedule of a seed."""
    chance = Random(f"placed {seed}")
    parts = chance.sample(sorted(_PARTS), chance.choice((0, 1, 1, 2)))
    if {"clocks", "copies"} <= {*parts}:
        parts = ["copies"]
    weights = _WEIGHTS | {name: each for part in parts for name, each in _PARTS[part].items()}
    nodes = chance.choice((3, 3, 4, 4, 5, 6))
    maker = PlacedMaker(chance, nodes, chance.sample(PATHS, chance.choice((2, 3, 4))))
    zones = chance.choice((None, None, [ZONES[0]], [ZONES[1]]))
    first = [("say copies", 0, chance.choice((1, 2, 2, 2, 3)), zones)]
    some = maker.some(weights, chance.randint(6, 24))
    for _ in range(chance.choice((0, 1, 2))):
        some = maker.mixed(some, maker.scene(chance.choice(_SCENES)))
    if chance.random() < 0.2:
        some = [*maker.exchange(), *some]
    if chance.random() < 0.3:
        some = [*some, *maker.absence()]
    steps = (*first, *some)
    return Schedule(seed, nodes, steps, size="placed")


class PlacedMaker(Maker):
    """Generates the arguments of each step for a cluster with limited copies."""

    def _makers(self) -> dict[str, Callable[[], list[Any]]]:
        chance = self._chance
        return super()._makers() | {
            "copy": lambda: [self._node(), self._path(), chance.choice(("/d", "/d/s", "/e"))],
            "say copies": self._say,
            "collect": self._collect,
            "depart": self._depart,
            "cut": self._pair,
            "miss": self._pair,
            "mend": list,
            "settle": list,
            "rot": lambda: [self._node(), self._small()],
            "wait": lambda: [chance.choice(_HOURS)],
        }

    def _any_path(self) -> str:
        return self._chance.choice(PATHS)

    def _say(self) -> list[Any]:
        copies = self._chance.choice((1, 2, 2, 3, 3, "all"))
        return [self._node(), copies, self._chance.choice((None, None, ["attic"], ["cellar"]))]

    def _collect(self) -> list[Any]:
        return [self._node(), self._chance.random() < 0.1, self._meanwhile()]

    def _depart(self) -> list[Any]:
        return [self._node(), self._meanwhile()]

    def _meanwhile(self) -> list[Any]:
        chance = self._chance
        names = chance.choices(
            [*_MEANWHILE], [*_MEANWHILE.values()], k=chance.choice((0, 1, 2, 3))
        )
        most = chance.choice((4, _MOMENTS))
        return [[chance.randrange(most), self._inner(name)] for name in names]

    def exchange(self) -> list[Step]:
        """While a node drops what another one keeps, they change places, and that one does so.

        They may change back, and other processes may look after both nodes meanwhile.
        """
        node, other = 0, 1  # in two zones
        chance = self._chance
        taken = chance.choice(((), (node, other)))
        back = [chance.randrange(2 * _MOMENTS), ("say copies", node, 1, [ZONES[0]])]
        return [
            ("say copies", node, 1, [ZONES[0]]),
            *(("put", node, path, number) for number, path in enumerate(PATHS)),
            ("sleep",),
            (
                "collect",
                node,
                False,
                [
                    [chance.randrange(_MOMENTS), ("say copies", node, 1, [ZONES[1]])],
                    *([[0, ("take over", at)] for at in taken]),
                    [0, ("pull", other, node)],
                    [0, ("collect", other, False, [])],
                    *([back] if chance.random() < 0.5 else []),
                ],
            ),
        ]

    def absence(self) -> list[Step]:
        """A node gives a file another name and stays away, while the others replace the file."""
        chance, path = self._chance, self._chance.choice(PATHS[1:-1])
        away, other = chance.sample(range(3), 2)
        names = ("copy", away, path, "/e"), ("copy", away, path, "/d/t"), ("snapshot", away)
        changes = ("put", other, path, 901), ("delete", other, path)
        return [
            ("put", other, path, 900),
            ("sleep",),
            ("collect", away, False, []),
            ("isolate", away),
            chance.choice(names),
            *chance.choice(((), (("say no more", other),))),
            chance.choice(changes),
            ("put", other, path, 902),
            ("weeks", 4),
        ]

    def _inner(self, name: str) -> Step:
        return ("collect", self._node(), False, []) if name == "collect" else self.step(name)

    def _dying(self) -> list[Any]:
        name = self._chance.choice(("put", "collect", "keep", "collect"))
        inner = self.step(name)
        return [inner[1], self._chance.randrange(8), self._chance.random() < 0.5, inner]
