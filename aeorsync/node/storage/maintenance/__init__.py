"""Collects garbage, verifies the store, and searches for damage."""
