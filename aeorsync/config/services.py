"""Builds the environment for user services, which do not inherit the shell's."""

import os
from typing import Final

from aeorsync.config.folders import CONFIG_VARIABLE, find_config_file
from aeorsync.system import user

_XDG_VARIABLES: Final = ("XDG_CONFIG_HOME", "XDG_STATE_HOME")


def location_variables() -> list[str]:
    """Return the variables that locate settings and state, each as ``NAME=value``."""
    variables = [f"{name}={os.environ[name]}" for name in _XDG_VARIABLES if os.environ.get(name)]
    if os.environ.get(CONFIG_VARIABLE):  # a service starts in another directory
        variables.insert(0, f"{CONFIG_VARIABLE}={find_config_file().absolute()}")
    return variables


def is_desktop_session() -> bool:
    """Whether the user sits at this machine's desktop. A display forwarded by SSH is not that."""
    return user.has_display(os.environ) and not os.environ.get("SSH_CONNECTION")
