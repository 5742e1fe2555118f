"""Replication with AeorDB nodes, which speak an older protocol."""
