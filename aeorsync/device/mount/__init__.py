"""Files on demand: a file system whose content is fetched from a server when it is read."""
