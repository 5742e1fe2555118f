"""Holds mass deletions until the user decides. Begin with `deletion_guard`."""
