"""Mounted file systems are not supported on Windows."""

from aeorsync.runtime.system.unsupported_fuse import *  # noqa: F403
