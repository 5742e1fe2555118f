"""Calls a node as WebDAV clients do."""

from tests.support.api.dav import dav

__all__ = ["dav"]
