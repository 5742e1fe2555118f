"""The former location of `local_checks.private_folders`."""

from aeorsync.folder.local_checks.private_folders import PrivateFolderError, PrivateFolders

__all__ = ["PrivateFolderError", "PrivateFolders"]
