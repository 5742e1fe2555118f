"""Cloning is not supported on macOS."""

from aeorsync.runtime.system.unsupported_clones import *  # noqa: F403
