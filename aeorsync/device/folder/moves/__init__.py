"""Renames files and directories as a whole, on the disk or on the server. See `stages.follow`."""
