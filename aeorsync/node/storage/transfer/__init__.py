"""Exports and imports archives, moves data to another store, and makes deltas of chunks."""
