"""Reading, writing, listing, moving and deleting files."""
