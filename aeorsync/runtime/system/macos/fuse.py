"""Mounted file systems are not supported on macOS."""

from aeorsync.runtime.system.unsupported_fuse import *  # noqa: F403
