"""Adds and removes the login, launcher and file manager entries of the desktop app. Blocking."""

from pathlib import Path
from typing import Final

from aeorsync.config.services import is_desktop_session, location_variables
from aeorsync.config.xdg import app_directory
from aeorsync.device.desktop import instance
from aeorsync.system import desktop
from aeorsync.system.interface.desktop import EntrySettings

ICON: Final = Path(__file__).parents[2] / "console" / "static" / "icon.svg"
_CHOICE_FILE: Final = "autostart"
"""Exists once the entries were added or removed. From then on, only the user changes them."""


def install() -> None:
    """Create all entries. Raises `OSError`."""
    desktop.install_entries(_settings())
    instance.write_state_file(_CHOICE_FILE, "on")


def remove() -> None:
    """Remove all entries, and keep ``accept`` from adding them again. Raises `OSError`."""
    instance.write_state_file(_CHOICE_FILE, "off")
    desktop.remove_entries(_settings())


def starts_at_login() -> bool:
    """Whether the login entry exists."""
    return desktop.has_login_entry(_settings())


def should_install_by_default() -> bool:
    """Whether the desktop app can run in this session, and was never turned on or off."""
    has_chosen = instance.state_file(_CHOICE_FILE).exists()
    return is_desktop_session() and not has_chosen and instance.is_installed()


def _settings() -> EntrySettings:
    return EntrySettings(
        variables=tuple(location_variables()),
        config_home=app_directory("XDG_CONFIG_HOME").parent,
        data_home=app_directory("XDG_DATA_HOME").parent,
        icon=ICON,
    )
