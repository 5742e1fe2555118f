"""The server: stores files, serves them, and replicates them to other nodes."""
