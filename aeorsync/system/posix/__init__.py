"""Code that the Linux and macOS parts share."""
