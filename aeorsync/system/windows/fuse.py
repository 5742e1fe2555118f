"""Mounted file systems are not supported on Windows."""

from aeorsync.system.unsupported_fuse import *  # noqa: F403
