"""Reads and verifies remote changes, and detects local paths that need special handling."""
