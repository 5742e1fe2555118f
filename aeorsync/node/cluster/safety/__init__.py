"""Finds out how many nodes store each file, from what the nodes report."""
