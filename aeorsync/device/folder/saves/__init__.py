"""Determines which version of a file a local save is based on."""
