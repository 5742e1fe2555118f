"""Copies a data folder, whose node may be running, into a second embedded store."""
