"""Replaces the signing key on the nodes that remain after a machine or a backup was lost."""
