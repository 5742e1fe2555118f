"""Finds the user's folders for settings, state and data (XDG Base Directory Specification)."""

import os
from collections.abc import Mapping
from pathlib import Path

from aeorsync.config import values
from aeorsync.config.values import RawValue

_DEFAULTS = {
    "XDG_CONFIG_HOME": ".config",
    "XDG_DATA_HOME": ".local/share",
    "XDG_STATE_HOME": ".local/state",
}


def app_directory(variable: str, environment: Mapping[str, str] = os.environ) -> Path:
    """Return aeorsync's folder in the XDG base directory ``variable``. It need not exist."""
    folder = environment.get(variable, "")
    if not folder.startswith("/"):  # the specification says to ignore a relative one
        folder = f"~/{_DEFAULTS[variable]}"
    return values.parse_path(RawValue(folder, variable)) / "aeorsync"
