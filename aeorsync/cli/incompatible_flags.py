"""Rejects flags that have no effect in combination with a command's other flags."""

from collections.abc import Mapping

from aeorsync.config.values import Exit
from aeorsync.errors import StartupError


def reject_incompatible_flags(what: str, others: Mapping[str, object]) -> None:
    """Reject flags that would be ignored, because the user expects them to have an effect.

    ``others`` are the values of the flags that ``what`` ignores.

    Raises:
        StartupError: One of these flags was given.
    """
    given = [name for name, value in others.items() if value not in (None, False, [])]
    if given:
        text = f"{what} cannot be combined with {' or '.join(given)}; nothing was done"
        raise StartupError(text, Exit.USAGE)
