"""Reads what a simulated crash leaves on the disk."""

from random import Random

from tools.disk.disk import RecordedDisk
from tools.disk.model import Cutter, State, Way
from tools.disk.recording import walk


def left(disk: RecordedDisk, way: Way, seed: int = 0) -> dict[str, bytes]:
    """What a cut at the end leaves."""
    cutter = Cutter(disk.recording.base, disk.recording.operations)
    cutter.go_on(len(disk.recording.operations))
    return shown(cutter.state(way, Random(seed)))


def shown(state: State) -> dict[str, bytes]:
    return {
        name[1]: bytes(state.bodies[state.names[name]].data)
        for name in walk(state)
        if state.names[name] in state.bodies
    }
