"""Endpoints that nodes call, and those that manage peers and members."""
