"""Builds command options from the table of node settings."""

from collections.abc import Callable
from inspect import Parameter, Signature, signature
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from aeorsync.cli.commands import option
from aeorsync.cli.output.help_text import OTHER_SYSTEMS
from aeorsync.config.settings import SETTINGS

DataFolderOption = Annotated[Path, option("-D --database FOLDER", "The data folder.")]
"""A required data folder, for commands that must never fall back to the default."""
OTHER_SYSTEMS_SETTINGS: Final = frozenset({"cluster_port", "cluster_token", "admin_token"})
"""The settings that only dnsplane's nodes need."""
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
        rich_help_panel=OTHER_SYSTEMS if name in OTHER_SYSTEMS_SETTINGS else None,
    )


def with_setting_options[F: Callable[..., Any]](command: F) -> F:
    """Give a command an option for each setting with a flag, unless it declares that itself.

    The command's last parameter, ``**flags``, receives them by the names of the settings.
    """
    declared = signature(command).parameters
    *own, _flags = declared.values()
    options = [
        Parameter(
            name,
            Parameter.KEYWORD_ONLY,
            default=None,
            annotation=Annotated[str | None, setting_option(name)],
        )
        for name, setting in _SETTINGS.items()
        if setting.flags and name not in declared
    ]
    command.__signature__ = Signature([*options, *own])  # type: ignore[attr-defined]
    return command
