"""Opens, maintains and closes peer connections, which the code calls *links* for short."""
