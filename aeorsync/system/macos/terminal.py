"""The standard streams on macOS."""

import select

from aeorsync.system.posix.terminal import (
    can_prompt,
    discard_stdout,
    is_all_output_discarded,
    is_stdout_discarded,
    may_block,
    prepare_process,
)


def wait_for_input(descriptor: int, timeout_s: float) -> bool:
    # `poll` does not support terminals on macOS.
    return bool(select.select([descriptor], [], [], timeout_s)[0])
