"""Opens, maintains and closes links, the configured connections to peers."""
