"""Notices changes on both sides, and starts a pass."""
