"""Chooses how `aeorsync sync` prints: lines for programs and logs, a live view for a terminal."""

import sys

from aeorsync.cli.sync.lines import JsonScreen, LineScreen, Screen
from aeorsync.config.settings import colours


def screen_for(*, as_json: bool, quiet: bool, names: int) -> Screen:
    """Return the screen for this process.

    With a single folder (``names``), lines do not repeat its name.
    """
    is_named = names > 1
    if as_json:
        return JsonScreen()
    if not sys.stdout.isatty() and not colours():
        return LineScreen(is_named=is_named, quiet=quiet)
    # Imported here: loading it takes longer than a pass with nothing to do.
    from aeorsync.cli.sync.live import terminal_screen  # noqa: PLC0415

    return terminal_screen(is_named=is_named, quiet=quiet)
