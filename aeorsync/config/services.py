"""Builds the environment for user services, which do not inherit the shell's."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from aeorsync.config.folders import CONFIG_VARIABLE, find_config_file

_XDG_VARIABLES: Final = ("XDG_CONFIG_HOME", "XDG_STATE_HOME")
_RUNTIME_DIR_VARIABLE: Final = "XDG_RUNTIME_DIR"


def location_variables(environment: Mapping[str, str] = os.environ) -> list[str]:
    """Return the variables that locate settings and state, each as ``NAME=value``."""
    variables = [f"{name}={environment[name]}" for name in _XDG_VARIABLES if environment.get(name)]
    if environment.get(CONFIG_VARIABLE):  # a service starts in another directory
        variables.insert(0, f"{CONFIG_VARIABLE}={find_config_file(None, environment).absolute()}")
    return variables


def with_user_bus(environment: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return an environment for ``systemctl --user``, adding what ``su`` and cron omit."""
    bus = Path("/run/user", str(os.getuid()))
    found = {_RUNTIME_DIR_VARIABLE: str(bus)} if bus.is_dir() else {}
    return {**found, **environment}


def is_wsl(environment: Mapping[str, str] = os.environ) -> bool:
    """Whether this is the Windows Subsystem for Linux, and not just a container on its kernel."""
    return bool(wsl_distribution(environment)) or Path("/run/WSL").is_dir()


def wsl_distribution(environment: Mapping[str, str] = os.environ) -> str:
    """Return the name of this WSL distribution; empty if unknown, as under ``ssh`` and ``su``."""
    return environment.get("WSL_DISTRO_NAME", "")
