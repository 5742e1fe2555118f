"""Refuses flags that have no effect together with the others of a command."""

from collections.abc import Mapping

from aeorsync.config.settings import Exit
from aeorsync.errors import StartupError


def reject_incompatible_flags(what: str, others: Mapping[str, object]) -> None:
    """Refuse flags without effect, because the user expects one.

    ``others`` are the values of the flags that ``what`` ignores.

    Raises:
        StartupError: One of these flags was given.
    """
    given = [name for name, value in others.items() if value not in (None, False, [])]
    if given:
        text = f"{what} cannot be combined with {' or '.join(given)}; nothing was done"
        raise StartupError(text, Exit.USAGE)
