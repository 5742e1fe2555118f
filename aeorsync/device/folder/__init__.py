"""Synchronization of a local folder with a path on a server."""
