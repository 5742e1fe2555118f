"""Notifications of changes in a directory tree.

An event only says where to look. It may be late, repeated or about a path that has not changed.
Paths are relative to the top of the tree and use ``/``; the top itself is ``""``. A feed reports
nothing that happens behind a symlink. It may miss what other machines do to a network share, and
that the top of the tree was renamed.

    system     mechanism                   recursive    announces a close
    ------     ---------                   ---------    -----------------
    Linux      inotify                     no           yes
    Windows    ``ReadDirectoryChangesW``   yes          no
    macOS      FSEvents                    yes          no
"""

import os
from collections.abc import Iterable
from enum import Enum
from typing import Protocol


class FileChange(Enum):
    """What happened to a path. A feed that cannot tell reports ``CHANGED``."""

    CHANGED = "it changed, or anything below it; not for a directory whose entries are reported"
    WRITING = "a program wrote to the file, and may continue"
    SAVED = "a program wrote to the file and closed it"
    RENAMED_INTO_PLACE = "the file got this name; the previous event has its former name"
    EVERYTHING = "events were lost, or something happened to the top of the tree"


type PathEvent = tuple[FileChange, str]


class WatchedTree(Protocol):
    """The tree that a feed watches. Only a feed that is not recursive needs its rules."""

    def open_directory(self, path: str) -> int:
        """Open a directory of the tree without following symlinks. The caller closes it."""

    def is_skipped(self, path: str) -> bool:
        """Whether the rules say that changes inside a directory are of no interest."""

    def reload_rules(self) -> None:
        """Load the rules again. They are stored in the tree, and move with its directories."""


class ChangeFeed(Protocol):
    """The events of one tree. One thread calls `watch` and `read`, starting with ``watch("")``."""

    @property
    def is_recursive(self) -> bool:
        """Whether the feed ignores the tree's rules, and so also reports skipped directories."""

    @property
    def is_complete(self) -> bool:
        """False once the feed could not watch a directory because of a system limit."""

    def watch(self, path: str) -> None:
        """Report all later changes below a directory. Blocking.

        This is called again when the rules for that directory change, which a recursive feed
        ignores. Raises `OSError` if the volume has no notifications.
        """

    def read(self) -> Iterable[PathEvent] | None:
        """Wait for events and return them in order, possibly none. Return None once stopped.

        Raises `OSError` if the feed has failed. The caller then has to poll.
        """

    def stop(self) -> None:
        """Make `watch` and `read` return soon. Any thread may call this, at any time."""

    def close(self) -> None:
        """Free the feed's resources. No other call is running, and none follows."""


class AccessWatch(Protocol):
    """Observes one file, even after it was renamed, replaced or deleted. It locks nothing."""

    def stat(self) -> os.stat_result:
        """Return the file's metadata."""

    def was_written_first(self) -> bool:
        """Whether the first access since this last returned False was a write. Thread-safe."""

    def count_reads(self) -> int:
        """Return how often `was_written_first` has found a read. It needs no access times."""

    def close(self) -> None:
        """Free the watch's resources, and the space of a deleted file."""


class Changes(Protocol):
    """The ``changes`` part."""

    def open_feed(self, tree: WatchedTree) -> ChangeFeed:
        """Return a feed that watches nothing yet. Raises `OSError` if none is available."""

    def watch_access(self, descriptor: int) -> AccessWatch | None:
        """Observe a file that has no other watch. The caller may close the descriptor.

        Return None if the system cannot do that. Raises `OSError` if a limit is reached.
        """

    def limit_advice(self, error: OSError | None) -> str | None:
        """Return a sentence on how to get every directory watched; None if the user cannot.

        ``error`` is the one that `open_feed` raised, or None if an open feed is incomplete or has
        failed.
        """
