"""Opens, maintains and closes peer connections."""
