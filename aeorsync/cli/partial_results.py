"""Reports which paths a command had finished before it failed."""

from collections.abc import Iterator
from contextlib import contextmanager

from aeorsync.cli.output.text import join_printable
from aeorsync.config.values import CommandError


@contextmanager
def report_progress_on_error(verb: str) -> Iterator[list[str]]:
    """Yield a list for the finished paths; an error or Ctrl-C in the block names them."""
    paths: list[str] = []
    try:
        yield paths
    except CommandError as error:
        if not paths:
            raise
        text = f"{error.message}; already {verb}: {join_printable(paths)}"
        raise CommandError(text, error.exit_code) from error
