"""The client's state database, which stores the synced state of a folder."""
