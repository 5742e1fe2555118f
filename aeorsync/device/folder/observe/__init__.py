"""Reads the remote changes and verifies them."""
