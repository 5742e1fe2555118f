"""Applies remote changes to the local folder."""
