"""Tracks which peers have acknowledged local writes, and the clients that wait for them."""
