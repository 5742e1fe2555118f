"""Defines how an operation reports while it runs."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import NamedTuple

from aeorsync.runtime.progress import Progress


class Reporter(NamedTuple):
    """Receives what the user must learn even if a later step fails."""

    warn: Callable[[str], None]  # takes a sentence, which is not escaped
    show_progress: Callable[[], AbstractContextManager[Progress]]  # entered for each long step
