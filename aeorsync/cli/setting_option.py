"""Builds command options from the table of node settings."""

from pathlib import Path
from typing import Annotated, Any, Final

import typer

from aeorsync.cli.commands import option
from aeorsync.config.settings import SETTINGS

DataFolderOption = Annotated[Path, option("-D --database FOLDER", "The data folder.")]
"""A required data folder, for commands that must never fall back to the default."""
_SETTINGS: Final = {setting.name: setting for setting in SETTINGS}


def setting_option(name: str) -> Any:  # noqa: ANN401  # typer.Option also returns Any
    """Return the option for a setting, by its name in the table."""
    setting = _SETTINGS[name]
    default = f", default {setting.default}" if setting.default else ""
    return typer.Option(
        *setting.flags,
        metavar=setting.metavar,
        help=f"{setting.help} ({setting.env}{default})",
        show_default=False,
    )
