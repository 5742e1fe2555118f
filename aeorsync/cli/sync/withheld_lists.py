"""Explains each cause of withheld paths once, however many paths have it."""

from collections.abc import Iterable, Iterator
from typing import Final

from aeorsync.cli.sync.held_deletions import put_commands_on_own_lines
from aeorsync.cli.sync.messages import prefix_with_path
from aeorsync.core.dicts import group_pairs
from aeorsync.core.plurals import format_count
from aeorsync.runtime.redact import redact

_MAX_LISTED: Final = 5


def describe_withheld(messages: Iterable[tuple[str, str]], status_command: str) -> Iterator[str]:
    """Yield a text for each cause, given the paths with their messages.

    It has the first path's message and lists the other paths. No command names a common directory,
    because that would also release what is withheld there for another cause.
    """
    # The messages of one cause differ only in their commands.
    causes = group_pairs(
        (message.partition("aeorsync ")[0], (path, message)) for path, message in sorted(messages)
    )
    for first, *others in causes.values():
        lines = [put_commands_on_own_lines(prefix_with_path(*first))]
        if others:
            lines.append(f"  The same applies to {format_count(len(others), 'other path')}:")
            lines += (f"      {redact(path)}" for path, _ in others[:_MAX_LISTED])
        if len(others) > _MAX_LISTED:
            lines.append(f"  To list more of them: {status_command}")
        yield "\n".join(lines)
