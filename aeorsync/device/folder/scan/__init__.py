"""Detects changes in the local folder."""
