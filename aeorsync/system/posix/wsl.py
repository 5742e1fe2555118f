"""Explains how to keep a service running in the Windows Subsystem for Linux."""

import os
import subprocess
from pathlib import Path


def describe_limit(command: list[str]) -> str | None:
    """Return the advice to have Windows run a command at logon; None outside WSL."""
    name = os.environ.get("WSL_DISTRO_NAME", "")
    # The kernel's name proves nothing, because containers on it have that too.
    if not (name or Path("/run/WSL").is_dir()):
        return None
    words = ["wsl.exe", *(["-d", name] if name else []), "--exec", *command]
    return (
        "WSL stops the service when its last terminal closes. Keep one open, or have the"
        f" Windows Task Scheduler run this at logon: {subprocess.list2cmdline(words)}"
    )
