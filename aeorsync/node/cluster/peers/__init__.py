"""A node's records about its peers: settings, cursors, results and health."""
