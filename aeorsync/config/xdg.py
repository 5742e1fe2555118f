"""Finds the user's folders for settings, state and data (XDG Base Directory Specification)."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aeorsync.config import values
from aeorsync.config.values import RawValue
from aeorsync.system import user

if TYPE_CHECKING:
    from aeorsync.system.interface.user import DirectoryKind

_KINDS: Final[Mapping[str, DirectoryKind]] = {
    "XDG_CONFIG_HOME": "config",
    "XDG_DATA_HOME": "data",
    "XDG_STATE_HOME": "state",
}


def app_directory(variable: str, environment: Mapping[str, str] = os.environ) -> Path:
    """Return aeorsync's folder in the base directory ``variable``, or the system's default for it.

    The folder need not exist.
    """
    folder = environment.get(variable, "")
    if Path(folder).is_absolute():  # the specification says to ignore a relative one
        return values.parse_path(RawValue(folder, variable)) / "aeorsync"
    default = user.default_directory(_KINDS[variable])
    if default is None:
        raise values.config_error(f"the home folder is not known; set {variable}")
    return default


def data_variable() -> str:
    """Return the data folder that the environment names, or an empty text."""
    return values.read_env_variable(os.environ, "AEORSYNC_DATA")
