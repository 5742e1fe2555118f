"""A recording of disk operations, from which folders can be rebuilt."""

import os
import stat
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tools.disk import model
from tools.disk.model import ROOT, Body, Name, Operation, Sort, State, Thing


@dataclass(frozen=True, slots=True)
class Mark:
    """A state that a test marked during a recording.

    Attributes:
        at: The number of operations before the mark.
        value: The expected state from this point on.
        is_promised: Whether the state was acknowledged. Otherwise, it is only possible.
    """

    at: int
    value: Any
    is_promised: bool


@dataclass(slots=True)
class Recording:
    """The recorded operations on a disk.

    Attributes:
        base: The initial state.
        things: All objects that ever existed, by number.
        operations: The operations, in order.
        marks: The marks that the test set.
        ctimes: The ctime changes, each as the number of earlier operations, the object, and the
            time in nanoseconds.
    """

    base: State
    things: list[Thing]
    operations: list[Operation] = field(default_factory=list)
    marks: list[Mark] = field(default_factory=list)
    ctimes: list[tuple[int, int, int]] = field(default_factory=list)

    @property
    def end(self) -> State:
        """What is there if everything is."""
        state = self.base.copy(set(self.base.bodies))
        for operation in self.operations:
            if not isinstance(operation, model.Sync | model.SyncAll):
                state.take(operation)
        return state

    def build(self, state: State, folder: Path) -> dict[int, os.stat_result]:
        """Make a folder that holds a state of the disk.

        Returns:
            Numbers of the things that are there, and how they look now.
        """
        folder.mkdir()
        below: dict[int, list[tuple[str, int]]] = {}
        for (parent, name), number in state.names.items():
            below.setdefault(parent, []).append((name, number))
        made = {ROOT: folder}
        todo = [(ROOT, folder)]
        while todo:
            parent, place = todo.pop()
            for name, number in below.get(parent, ()):
                thing, body = self.things[number], state.bodies.get(number, Body())
                path = place / name
                if thing.sort is Sort.FOLDER:
                    if number not in made:
                        path.mkdir()
                        path.chmod(0o700 | body.mode)
                        for attribute, value in body.attributes.items():
                            os.setxattr(path, attribute, value)
                        made[number] = path
                        todo.append((number, path))
                elif number in made:
                    path.hardlink_to(made[number])
                else:
                    _make(path, thing, body)
                    made[number] = path
        return {number: path.lstat() for number, path in made.items()}


def _make(path: Path, thing: Thing, body: Body) -> None:
    if thing.sort is Sort.SYMLINK:
        path.symlink_to(thing.target)
    else:
        path.write_bytes(body.data)
        path.chmod(body.mode)
    os.utime(path, ns=(body.mtime_ns, body.mtime_ns), follow_symlinks=False)


def body_of(path: Path, found: os.stat_result) -> Body:
    data = path.read_bytes() if stat.S_ISREG(found.st_mode) else b""
    names = os.listxattr(path) if stat.S_ISDIR(found.st_mode) else []
    attributes = {name: os.getxattr(path, name) for name in names if name.startswith("user.")}
    return Body(bytearray(data), stat.S_IMODE(found.st_mode), found.st_mtime_ns, attributes)


def walk(state: State) -> Iterator[Name]:
    """All names that are reached from the root."""
    below: dict[int, list[Name]] = {}
    for name in state.names:
        below.setdefault(name[0], []).append(name)
    todo = [ROOT]
    while todo:
        for name in below.get(todo.pop(), ()):
            yield name
            todo.append(state.names[name])
