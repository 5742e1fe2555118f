"""`aeorsync sync`: syncs local folders with a server and shows the progress."""
