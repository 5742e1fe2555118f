"""One replication cycle: requests a peer's changes, fetches their files, applies them."""
