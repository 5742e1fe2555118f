"""Opens private folders: all that is encrypted or decrypted is so here, never on a node."""
