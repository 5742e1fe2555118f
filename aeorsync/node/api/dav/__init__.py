"""WebDAV at `/dav/`: access to a node's files for generic WebDAV clients."""
