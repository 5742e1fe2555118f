"""`aeorsync invite` and `accept`: set up a second computer and its sync service."""
