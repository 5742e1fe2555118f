"""`aeorsync private`, and how the other commands open a private folder."""
