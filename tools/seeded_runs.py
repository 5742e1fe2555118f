"""Assigns a seed and a folder to each successive run of a long test."""

import random
import shutil
import tempfile
from argparse import Namespace
from collections.abc import Callable, Iterator
from pathlib import Path


def worlds(
    name: str, options: Namespace, goes_on: Callable[[], bool]
) -> Iterator[tuple[int, Path]]:
    """Yield the seed and the folder of each world.

    The folder is removed once the next world is asked for. Whoever stops before keeps it, to look
    at what went wrong.

    Args:
        name: Name of the run, for its temporary folder.
        options: ``seed`` of the first world and folder to ``keep`` all in; None for any.
        goes_on: Asked before each world.
    """
    seed = options.seed if options.seed is not None else random.randrange(10**6)
    base = options.keep or Path(tempfile.mkdtemp(prefix=f"aeorsync-{name}-"))
    while goes_on():
        work = base / f"seed-{seed}"
        work.mkdir(parents=True)
        yield seed, work
        shutil.rmtree(work)
        seed += 1
    if options.keep is None:
        shutil.rmtree(base)
