"""The endpoints through which clients and nodes exchange changes, chunks and conflicts."""
