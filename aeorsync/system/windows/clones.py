"""Cloning is not supported on Windows."""

from aeorsync.system.unsupported_clones import *  # noqa: F403
