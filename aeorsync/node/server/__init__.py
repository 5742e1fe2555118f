"""Starts and stops a node, and serves HTTP/1.1; begin with `server.node`."""
