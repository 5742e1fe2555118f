"""Searches files by name and content, using an index that tracks changes to the tree."""
