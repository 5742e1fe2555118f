"""Randomness, threads and time are confined to a few modules that a simulation can replace."""

import re
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "aeorsync"

DOORS = {
    "chance": (
        r"^ *(import|from) (random|secrets)\b|\buuid[14]\b|\burandom\b",
        {"runtime/randomness.py"},
    ),
    "threads": (
        r"\bThreadPoolExecutor\b|\bthreading\.Thread\(",
        # Client-side code also uses threads: the blocking client, watching, hashing and flushing.
        {
            "runtime/concurrency/threads.py",
            "runtime/concurrency/loop_thread.py",
            "device/folder/watch/watch.py",
            "device/folder/disk/file_content.py",
            "device/folder/download/local_writer.py",
        },
    ),
    "time": (
        r"^ *(import|from) time\b",
        {
            "runtime/clock.py",
            "cli/sync/live.py",
            "device/folder/ledger/lock.py",
            "system/linux/fuse.py",
            "system/linux/locks.py",
            "system/linux/network.py",
            "system/linux/processes.py",
            "system/posix/cron.py",
        },
    ),
}
NEVER_SIMULATED = ("system/checks/", "system/macos/", "system/windows/")
"""These wait for the real system, and the simulation runs none of them."""


HINT = re.compile("import (random|secrets|time)|from (random|secrets|time)|uuid|urandom|Thread")
"""Every pattern above matches only lines that contain one of these. This search is faster."""


def test_randomness_threads_and_time_are_used_only_in_designated_modules() -> None:
    found = []
    for path in sorted(PACKAGE.rglob("*.py")):
        place = path.relative_to(PACKAGE).as_posix()
        text = "\n".join(filter(HINT.search, path.read_text().splitlines()))
        for what, (pattern, doors) in DOORS.items():
            is_allowed = place in doors or (what != "chance" and place.startswith(NEVER_SIMULATED))
            if not is_allowed and re.search(pattern, text, re.MULTILINE):
                found.append(f"{place}: {what}")
    assert found == []
