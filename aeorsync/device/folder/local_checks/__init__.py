"""Detects local conditions that must not be synced as ordinary edits or deletions."""
