"""Cloning is not supported on macOS."""

from aeorsync.system.unsupported_clones import *  # noqa: F403
