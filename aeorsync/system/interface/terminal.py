"""The standard streams of a command, and the terminal that it runs in."""

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from io import FileIO


class Terminal(Protocol):
    """Standard input, output and error."""

    def prepare_process(self) -> None:
        """Set up a command's process before anything else is loaded. May restart the process.

        Afterward:

        - File names are decoded as Unicode, regardless of the locale.
        - All three streams are open, and ``isatty`` is true only for a real terminal.
        - Pipes and files receive LF line endings, and their ``buffer`` passes bytes unchanged.
        - Writing to a pipe whose reader has ended raises `BrokenPipeError`.
        - Text that the output's encoding lacks is escaped.
        """

    def can_prompt(self) -> bool:
        """Whether a hidden prompt reaches the user, even if standard input is redirected."""

    def may_block(self, file: FileIO) -> bool:
        """Whether a read can wait for another program, as with a pipe in blocking mode."""

    def wait_for_input(self, descriptor: int, timeout_s: float) -> bool:
        """Wait until a pipe or terminal has data or has ended. Return False after the timeout."""

    def discard_stdout(self) -> None:
        """Drop all further output, including what the interpreter flushes when it exits."""

    def is_stdout_discarded(self) -> bool:
        """Whether standard output goes to the null device."""

    def is_all_output_discarded(self) -> bool:
        """Whether both standard output and standard error go to the null device."""
