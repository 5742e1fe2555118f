"""Moves content to the nodes that should store it, and releases surplus copies."""
