"""Records that the first ``invite`` has started a node, but has not created a code yet.

The marker file holds the node's URL. It lets the next ``invite`` store the login and ask about the
first person. It can outlast the setup, so it must never be a reason to skip a safeguard.
"""

from contextlib import suppress
from pathlib import Path

from aeorsync.config.xdg import app_directory
from aeorsync.errors import StartupError
from aeorsync.runtime import durable, state_files
from aeorsync.runtime.state_files import StateFileError


def mark_setup_unfinished(url: str) -> None:
    """Record that a new node is about to start at a URL."""
    durable.make_private_parent(_marker())
    durable.write_atomically(_marker(), url.encode())


def is_setup_unfinished(url: str) -> bool:
    """Whether the marker names this node."""
    # A marker that cannot be read must not make a node that is in use pass for a new one.
    with suppress(StateFileError, StartupError):  # or there is no home directory
        return state_files.read(_marker(), bytes) == url.encode()
    return False


def remove_setup_marker() -> None:
    """Delete the marker, if there is one."""
    with suppress(OSError, StartupError):
        _marker().unlink()


def _marker() -> Path:
    return app_directory("XDG_STATE_HOME") / "unfinished-node"
