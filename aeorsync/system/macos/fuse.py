"""Mounted file systems are not supported on macOS."""

from aeorsync.system.unsupported_fuse import *  # noqa: F403
