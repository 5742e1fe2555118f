"""Uploads local changes to the server."""
