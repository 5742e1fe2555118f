"""Pure data types for replication: cursors, known versions and peer connection states."""
