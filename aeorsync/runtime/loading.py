"""Pauses the garbage collector while a command is loaded."""

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def loading_modules() -> Iterator[None]:
    """Collect no garbage during the block, and never search the modules that it imports.

    Loaded modules stay until the process ends. Searching them for garbage took a tenth of the time
    of a short command.
    """
    was_enabled, module_count = gc.isenabled(), len(sys.modules)
    gc.disable()
    try:
        yield
    finally:
        if len(sys.modules) > module_count:
            gc.freeze()
        if was_enabled:
            gc.enable()
