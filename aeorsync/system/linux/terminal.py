"""The standard streams on Linux, as on any Unix system."""

from aeorsync.system.posix.terminal import (
    can_prompt,
    discard_stdout,
    is_all_output_discarded,
    is_stdout_discarded,
    may_block,
    prepare_process,
    wait_for_input,
)
