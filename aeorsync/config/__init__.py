"""Reads and validates node settings, client logins and the list of synced folders."""
