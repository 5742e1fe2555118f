"""Varies a schedule of complete nodes: its settings, its file sizes and the speed of its lines.

All steps of the original schedule remain, in their order. Scenes are inserted between them, for
transfers that random steps would rarely produce.
"""

from collections.abc import Callable
from random import Random
from typing import Final

from msgspec.structs import replace

from tools.simulation.acts import MIN_LARGE_NUMBER
from tools.simulation.making import PATHS
from tools.simulation.small import SHORT_RETENTION_S, Schedule, Step
from tools.simulation.thresholds import draw_thresholds

_UNCHANGED_SHARE: Final = 0.1
_DEFAULT_THRESHOLDS_SHARE: Final = 0.2
_RETENTIONS_S: Final = (SHORT_RETENTION_S, 1800, 86_400, 30 * 86_400)
_SPEEDS: Final = (30, 200, 1000, 1000, 5000)  # in kB/s
_SIZES: Final = (300, 301, 700, 701, 1500, 1501)  # in kB; see `acts.store`
_SIZES_FOR_DEFAULTS: Final = (701, 4500, 4501)
"""Without lower thresholds, only a file of several MB is fetched from several peers."""
_MOMENTS_S: Final = (0.05, 0.2, 0.5, 1.5)
_WRITES: Final = ("put", "edit", "confirm")


def vary(schedule: Schedule) -> Schedule:
    """Return the variant of a schedule that its seed selects."""
    chance = Random(f"varied {schedule.size} {schedule.seed}")
    if chance.random() < _UNCHANGED_SHARE:
        return schedule
    has_defaults = chance.random() < _DEFAULT_THRESHOLDS_SHARE
    thresholds = {} if has_defaults else draw_thresholds(chance)
    scenes = _Scenes(chance, schedule.nodes, _SIZES_FOR_DEFAULTS if has_defaults else _SIZES)
    steps = [scenes.enlarge_sometimes(step) for step in schedule.steps]
    connected_at = max(at for at, step in enumerate(steps) if step[0] == "tie") + 1
    for _ in range(chance.choice((1, 1, 2))):
        # Before the first faults, all nodes take part in the scene.
        at = chance.choice((connected_at, chance.randint(connected_at, len(steps))))
        steps[at:at] = scenes.draw()
    retention_s = SHORT_RETENTION_S if _ages(schedule) else chance.choice(_RETENTIONS_S)
    return replace(schedule, steps=tuple(steps), retention_s=retention_s, thresholds=thresholds)


def _ages(schedule: Schedule) -> bool:
    """Return whether a schedule has a pause that is meant to outlast the retention time."""
    return any(step[0] == "pass" and step[1] > SHORT_RETENTION_S for step in schedule.steps)


class _Scenes:
    """Generates the inserted steps."""

    def __init__(self, chance: Random, nodes: int, sizes: tuple[int, ...]) -> None:
        assert min(sizes) >= MIN_LARGE_NUMBER
        self._chance = chance
        self._nodes = nodes
        self._sizes = sizes

    def enlarge_sometimes(self, step: Step) -> Step:
        """Return a step, or the same write with a file of several chunks."""
        if step[0] in _WRITES and self._chance.random() < 0.15:
            return (*step[:-1], self._chance.choice(self._sizes))
        return step

    def draw(self) -> list[Step]:
        """Return one scene, on lines that are mostly limited."""
        scenes: tuple[Callable[[int, int], list[Step]], ...] = (self._spread, self._return)
        writer, other = self._chance.sample(range(self._nodes), 2)
        limited = [node for node in range(self._nodes) if self._chance.random() < 0.7]
        lines = [("line", node, self._chance.choice(_SPEEDS)) for node in limited]
        return [("pass", 4), *lines, *self._chance.choice(scenes)(writer, other)]

    def _spread(self, writer: int, _: int) -> list[Step]:
        """All nodes want a new file at the same time."""
        return [self._write(writer), *self._disturb()]

    def _return(self, writer: int, absent: int) -> list[Step]:
        """A node returns, and several peers have what it missed."""
        leave, come_back = self._chance.choice(
            ((("crash", absent), ("start", absent)), (("stand still", absent), ("go on",)))
        )
        writes = [self._write(writer) for _ in range(self._chance.randint(1, 2))]
        pause = ("pass", self._chance.choice((3, 10, 40)))
        return [leave, *writes, pause, come_back, *self._disturb()]

    def _disturb(self) -> list[Step]:
        """Something happens to a node while the transfers run."""
        node = self._chance.randrange(self._nodes)
        pause = ("pass", self._chance.choice((2, 5, 20)))
        disturbances: tuple[list[Step], ...] = (
            [pause],
            [("line", node, min(_SPEEDS)), pause],
            [("stand still", node), pause, ("go on",)],
            [("crash", node), pause, ("start", node)],
            [self._write(node), pause],
        )
        return [("pass", self._chance.choice(_MOMENTS_S)), *self._chance.choice(disturbances)]

    def _write(self, node: int) -> Step:
        path = self._chance.choice((*PATHS, "/large", "/large"))
        return ("put", node, path, self._chance.choice(self._sizes))
