"""Cloning is not supported on Windows."""

from aeorsync.runtime.system.unsupported_clones import *  # noqa: F403
