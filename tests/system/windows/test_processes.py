"""Child processes on Windows, where the started program is often only a launcher."""

import os
import sys

import pytest

from aeorsync.system import processes

# This launcher has no job of its own, like a real one that is killed before it has made one.
LAUNCHER = """
import subprocess, sys
worker = "import os, time; os.write(1, b'started'); time.sleep(60); os.write(1, b'survived')"
subprocess.run([sys.executable, "-c", worker], stdout=sys.stdout)
"""


def test_a_timeout_also_ends_the_interpreter_that_a_launcher_started():
    worker, stderr = processes.start_worker([sys.executable, "-c", LAUNCHER])
    os.close(stderr)
    with worker:
        assert processes.read_from_worker(worker, 7, 60) == b"started"
        with pytest.raises(TimeoutError):
            processes.read_from_worker(worker, 1, 0.05)
        assert worker.stdout.read() == b""
