"""Runs a crash scenario ("story") once, then simulates a power failure at every operation.

1. The real code runs on a recorded disk. Marks record which states are guaranteed and which are
   only possible.
2. For every k, the power fails after k operations. Unflushed data survives in various ways.
3. The real code opens the remaining data and must find an allowed state.

The allowed states are the last guaranteed state before the failure and all states marked after it,
up to the first mark after the failure. That last mark covers the work that was in progress.
"""

import hashlib
import shutil
import tempfile
import traceback
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any, Protocol

from tools.disk.disk import RecordedDisk
from tools.disk.model import Cutter, State, Way, Write
from tools.disk.recording import Recording, walk

_MEMORY = Path("/dev/shm")  # noqa: S108 - where there is memory to write to, it is quicker
_SHOWN = 6


Looks = dict[tuple[int, int], tuple[int, int, int]]
"""By device and inode: ctime in nanoseconds; the inode and the ctime of before the cut."""


@dataclass(frozen=True)
class Moment:
    """The disk state after a power failure, and the expectations for that state.

    Attributes:
        folder: The folder with the surviving data.
        allowed: The allowed states, in the scenario's own terms.
        past: All states that were marked before the failure.
        reached: The state of everything but the disk: the last mark at or before the failure.
        looks: The current file metadata, and the original inode and ctime of each file.
    """

    folder: Path
    allowed: Sequence[Any]
    past: Sequence[Any]
    reached: Any
    looks: Looks


class Story(Protocol):
    """A crash scenario and the check of its result."""

    @property
    def name(self) -> str:
        """In one word."""

    def prepare(self, folder: Path) -> None:
        """Fill the folder with what is on the disk, durably, before it happens."""

    def play(self, disk: RecordedDisk) -> None:
        """Let it happen in ``disk.folder``."""

    def judge(self, moment: Moment) -> None:
        """Open what is left.

        Raises:
            AssertionError: It is not what it must be.
        """


@dataclass
class Tally:
    """The statistics and failures of a scenario.

    Attributes:
        operations: The number of operations at which the power failed.
        states: The number of distinct disk states that were opened.
        wrong: The failed checks.
    """

    operations: int = 0
    states: int = 0
    wrong: list[str] = field(default_factory=list)


@contextmanager
def scratch(parent: Path | None = None) -> Iterator[Path]:
    """A folder that is gone afterwards. By default it is in memory, if there is any to be had."""
    where = parent or (_MEMORY if _MEMORY.is_dir() else None)
    with tempfile.TemporaryDirectory(prefix="aeorsync-crash-", dir=where) as folder:
        yield Path(folder)


def record(story: Story, folder: Path) -> Recording:
    """Play a story on a new disk; then the folder is free again."""
    folder.mkdir()
    story.prepare(folder)
    with RecordedDisk(folder) as disk:
        story.play(disk)
        require_complete(disk)
    # Not removed, so that no inode is used again.
    folder.rename(folder.with_name(f"{folder.name}, played"))
    return disk.recording


def require_complete(disk: RecordedDisk) -> None:
    """See that doing again all that was noted leads to what is really there."""
    told, found = disk.recording.end, disk.found()
    assert {name: told.names[name] for name in walk(told)} == found.names
    for number, body in found.bodies.items():
        assert told.bodies[number] == body, f"{disk.recording.things[number]} was changed unseen"


def cut_everywhere(
    story: Story,
    recording: Recording,
    folder: Path,
    seed: int,
    ways: Callable[[int, Random], Sequence[Way]],
) -> Tally:
    """Cut the power after each operation of a story.

    Args:
        story: Which.
        recording: Of it.
        folder: Where to build what is left, as it may tell by its path: where it was played.
        seed: Of all choices.
        ways: Which ways to try at a place.
    """
    cutter, tally = Cutter(recording.base, recording.operations), Tally()
    known: set[bytes] = set()
    ctimes: dict[int, int] = {}
    for at in range(len(recording.operations) + 1):
        cutter.go_on(at)
        ctimes.update({thing: time for place, thing, time in recording.ctimes if place == at})
        pick = Random(f"{seed}:{at}")
        for number, way in enumerate(ways(at, pick)):
            state = cutter.state(way, Random(f"{seed}:{at}:{number}"))
            marks = _marks(recording, at, pick)
            digest = _digest(state, marks)
            if digest in known:
                continue
            known.add(digest)
            tally.states += 1
            looks = {
                (look.st_dev, look.st_ino): (
                    look.st_ctime_ns,
                    recording.things[thing].inode,
                    ctimes[thing],
                )
                for thing, look in recording.build(state, folder).items()
            }
            try:
                story.judge(Moment(folder, *marks, looks))
            except Exception as error:  # noqa: BLE001 - whatever it is, it is wrong
                tally.wrong.append(_report(story, recording, at, way, error))
            shutil.rmtree(folder)
        tally.operations = at
    return tally


def cut_here_and_there(story: Story, share: float, seed: int = 5) -> Tally:
    """The short form: a share of the places, in one way each.

    Wherever something was just promised, and at the end, all is lost that was not synced;
    wherever the head of a file was just written over, zeros are in its place.
    """
    with scratch() as folder:
        recording = record(story, folder / "disk")
        promised = {mark.at for mark in recording.marks if mark.is_promised}
        promised.add(len(recording.operations))
        heads = set(_heads_written_over(recording))

        def ways(at: int, pick: Random) -> Sequence[Way]:
            some = [pick.choice(list(Way))] if pick.random() < share else []
            if at in heads:
                some.append(Way.NAMES_AND_ZEROS)
            return [*some, Way.NONE] if at in promised else some

        return cut_everywhere(story, recording, folder / "disk", seed, ways)


def _heads_written_over(recording: Recording) -> Iterator[int]:
    """The places behind the third and later writes to the beginning of a file."""
    counts: Counter[int] = Counter()
    for at, operation in enumerate(recording.operations, 1):
        if isinstance(operation, Write) and operation.at == 0:
            counts[operation.thing] += 1
            if counts[operation.thing] > 2:
                yield at


def _marks(recording: Recording, at: int, pick: Random) -> tuple[list[Any], list[Any], Any]:
    """What is allowed, what is past, what was reached."""
    marks = recording.marks
    past = [mark for mark in marks if mark.at <= at]
    ahead = [mark for mark in marks if mark.at > at][:1]
    since = max((n for n, mark in enumerate(past) if mark.is_promised), default=0)
    before = [mark for mark in past if mark.at < at][-1:]
    reached = pick.choice(
        [*before, *(mark for mark in past if mark.at == at), *(ahead if not past else [])]
    )
    return (
        [mark.value for mark in past[since:] + ahead],
        [mark.value for mark in past],
        reached.value,
    )


def _digest(state: State, marks: tuple[list[Any], list[Any], Any]) -> bytes:
    allowed, _, reached = marks
    whole = hashlib.blake2b(repr([id(value) for value in (*allowed, reached)]).encode())
    for name in sorted(walk(state)):
        number = state.names[name]
        body = state.bodies.get(number)
        whole.update(repr((name, number)).encode())
        if body is not None:
            whole.update(repr((len(body.data), body.mode, body.mtime_ns)).encode())
            whole.update(repr(body.attributes).encode())
            whole.update(body.data)
    return whole.digest()


def _report(story: Story, recording: Recording, at: int, way: Way, error: Exception) -> str:
    names = {number: name for (_, name), number in recording.end.names.items()}
    last = [
        repr(operation)[:100] + f" [{names.get(getattr(operation, 'thing', -1), '')}]"
        for operation in recording.operations[max(0, at - _SHOWN) : at]
    ]
    frame = traceback.extract_tb(error.__traceback__)[-1]
    where = f"{Path(frame.filename).name}:{frame.lineno} {frame.line}"
    text = f"{type(error).__name__}: {error}"[:1500] + f" in {where}"
    return f"{story.name}, cut after {at}, {way.value}: {text}\n  " + "\n  ".join(last)
