"""The desktop's page: a web server on loopback that shows the folders and serves the console."""
