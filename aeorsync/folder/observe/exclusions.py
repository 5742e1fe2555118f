"""The former location of `local_checks.exclusions`."""

from aeorsync.folder.local_checks.exclusions import find_remote_own_data

__all__ = ["find_remote_own_data"]
