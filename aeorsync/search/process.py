"""Runs the index in a process of its own: ``python -m aeorsync.search.process FILE``.

It does all that takes long or may go wrong: it writes the index and reads the text of files. Other
programs go first: it gets a tenth of the time that they get. If a file makes it crash, hang or
take too much memory, the node starts it anew (`search.worker`), and only that file is not found by
its text.

    call      length (u32)  msgpack [name of a method of Index, [argument, ...], seconds]
    answer    length (u32)  msgpack [result, error]
"""

import os
import resource
import signal
import sqlite3
import sys
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, Final

import msgspec

from aeorsync.runtime.resources import lower_limit
from aeorsync.search.database import is_broken, remove
from aeorsync.search.index import Index
from aeorsync.search.worker import LENGTH, frame
from aeorsync.wire.limits import GIB

MEMORY: Final = GIB
"""Bytes of memory that the process may take."""
NICE: Final = 10
"""Gives a tenth of the time of other programs. The least would be none on a busy machine, where
people search, too; and while clients write, the node hardly calls (`search.search.BUSY`)."""


def main() -> None:
    """Answer calls until there are no more."""
    _take_little()
    path = Path(sys.argv[1])
    # What a library prints goes nowhere, instead of between the answers.
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    try:
        _serve(Index(path), sys.stdin.buffer, answers)
    except sqlite3.Error as error:
        if not is_broken(error):
            raise
        remove(path)
        sys.exit(str(error))


def _take_little() -> None:
    """Set limits, and let other programs go first; what the system refuses is done without."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the node hears Ctrl-C, and ends this process
    lower_limit(resource.RLIMIT_AS, MEMORY)
    lower_limit(resource.RLIMIT_CORE, 0)
    with suppress(OSError):  # a service may forbid it
        os.nice(NICE)


def _serve(index: Index, calls: IO[bytes], answers: IO[bytes]) -> None:
    while head := calls.read(LENGTH):
        name, arguments, work_s = msgspec.msgpack.decode(calls.read(int.from_bytes(head)))
        signal.setitimer(signal.ITIMER_PROF, work_s)  # ends the process
        answers.write(frame(_answer(index, name, arguments)))
        answers.flush()
        signal.setitimer(signal.ITIMER_PROF, 0)


def _answer(index: Index, name: str, arguments: list[Any]) -> tuple[object, str | None]:
    try:
        return getattr(index, name)(*arguments), None
    except sqlite3.Error as error:
        if is_broken(error):
            raise
        return None, str(error)


if __name__ == "__main__":
    main()
