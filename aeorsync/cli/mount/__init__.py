"""`aeorsync mount`: shows a path on a server as a folder, and downloads files on demand."""
