"""Files on demand: a server's folder as a file system, whose content is fetched when it is read."""
